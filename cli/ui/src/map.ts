/** Draws the workloads and their connections. */

import type Cytoscape from "cytoscape";
import { id, type Workloads } from "./api.js";
import { create, short } from "./graph.js";

const COLORS = { allowed: "#15803d", audited: "#a16207", denied: "#b91c1c" };
const OTHERS = ["Namespace", "Node", "Outside"];

export class WorkloadMap {
  private readonly graph: Cytoscape.Core;
  private shape = "";

  constructor(container: HTMLElement) {
    this.graph = create(container);
    this.graph.style().selector("edge").style({
      width: 2, "curve-style": "bezier", "line-color": "data(color)", "target-arrow-color": "data(color)",
      "target-arrow-shape": "triangle", label: "data(label)", "font-size": 11, color: "data(color)",
      "text-background-color": "#f8fafc", "text-background-opacity": 1, "text-background-padding": "2px",
    }).selector("edge[verdict != 'allowed']").style({ "line-style": "dashed" }).update();
  }

  /** Nodes move only when workloads come or go, so a refresh keeps the user's zoom. */
  show({ vertices, edges }: Workloads): void {
    const shape = JSON.stringify(vertices.map(id));
    const changed = shape !== this.shape;
    this.shape = shape;
    (changed ? this.graph.elements() : this.graph.edges()).remove();
    for (const vertex of changed ? vertices : []) {
      const fill = OTHERS.includes(vertex.kind) ? "#f1f5f9" : "#e0f2fe";
      this.graph.add({ data: { id: id(vertex), label: `${short(vertex.name, 44)}\n${short(vertex.kind, 22)}`, fill } });
    }
    for (const { source, target, verdict, ports } of edges) {
      this.graph.add({ data: { source, target, verdict, color: COLORS[verdict], label: short(ports.join(", "), 24) } });
    }
    // On a circle, no edge passes through another workload.
    if (changed) this.graph.resize().layout({ name: "circle", padding: 20, spacingFactor: 1.1 }).run();
  }

  /** Dims the workloads that neither contain the text nor talk to one that does. */
  filter(text: string): void {
    this.graph.elements().addClass("dimmed");
    this.graph.nodes().filter((node) => node.id().includes(text)).closedNeighborhood().removeClass("dimmed");
  }
}
