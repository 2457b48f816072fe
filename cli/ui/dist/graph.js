/** Draws the topology and a traced path with Cytoscape.js. */
import { id } from "./api.js";
const RED = "#b91c1c";
const GREEN = "#15803d";
const FILLS = {
    Vpc: "#bfdbfe", Subnet: "#e0f2fe", Gateway: "#fef3c7", Node: "#fef3c7", Vlan: "#ede9fe", ProviderNetwork: "#ddd6fe",
};
export function create(container) {
    return cytoscape({
        container,
        maxZoom: 1.25,
        style: [
            {
                selector: "node",
                style: {
                    shape: "round-rectangle", width: 150, height: 58, "border-width": 1, "border-color": "#64748b",
                    "background-color": "data(fill)", label: "data(label)", "font-size": 12, "text-valign": "center",
                    "text-wrap": "wrap", "text-max-width": "144px",
                },
            },
            { selector: "edge", style: { width: 1.5, "line-color": "#94a3b8", "curve-style": "straight" } },
            { selector: ".step", style: { width: 2, "target-arrow-shape": "triangle", "target-arrow-color": "#94a3b8" } },
            { selector: ".passed", style: { "border-width": 3, "border-color": GREEN } },
            { selector: ".failing", style: { "border-width": 3, "border-color": RED, "background-color": "#fee2e2" } },
            { selector: ".dimmed", style: { opacity: 0.15 } },
        ],
    });
}
export function short(text, length) {
    return text.length > length ? `${text.slice(0, length - 1)}…` : text;
}
function data(vertex) {
    const label = `${short(`${vertex.kind} ${vertex.name}`, 40)}\n${short(vertex.detail.replace(",", ", "), 44)}`;
    return { label: label.trim(), fill: FILLS[vertex.kind] ?? "#f1f5f9", text: `${vertex.name} ${vertex.detail}` };
}
export class Topology {
    graph;
    shape = "";
    constructor(container) {
        this.graph = create(container);
    }
    /** Nodes move only when objects or links change, so a refresh keeps the user's zoom. */
    show({ vertices, edges, failing }) {
        const shape = JSON.stringify([vertices.map(id), edges]);
        if (shape !== this.shape) {
            this.shape = shape;
            this.graph.elements().remove();
            this.graph.add(vertices.map((vertex) => ({ data: { id: id(vertex), ...data(vertex) } })));
            this.graph.add(edges.map(([source, target]) => ({ data: { source, target } })));
            this.arrange();
        }
        const broken = new Set(failing.map(id));
        for (const vertex of vertices) {
            this.graph.getElementById(id(vertex)).data(data(vertex)).toggleClass("failing", broken.has(id(vertex)));
        }
    }
    /** One block per VPC: the VPC, its subnets in rows, and then their gateways and underlays. */
    arrange() {
        const columns = Math.max(5, Math.ceil(1.2 * Math.sqrt(this.graph.nodes().length)));
        const placed = new Set();
        let [left, top, bottom] = [0, 0, 0];
        // The server lists VPCs first, then subnets and so on, so each block starts at its top.
        for (const root of this.graph.nodes()) {
            if (placed.has(root.id()))
                continue;
            const levels = [];
            for (let level = [root]; level.length > 0;) {
                levels.push(level);
                level.forEach((node) => placed.add(node.id()));
                const next = new Map(level.flatMap((node) => node.outgoers().nodes().toArray()).map((node) => [node.id(), node]));
                level = [...next.values()].filter((node) => !placed.has(node.id()) && !node.id().startsWith("Vpc/"));
            }
            const width = Math.min(columns, Math.max(...levels.map((level) => level.length)));
            if (left + width > columns)
                [left, top] = [0, bottom + 0.3];
            let row = top;
            for (const level of levels) {
                const indent = left + Math.max(0, width - level.length) / 2;
                level.forEach((node, at) => {
                    node.position({ x: (indent + (at % width)) * 175, y: (row + Math.floor(at / width)) * 95 });
                });
                row += Math.ceil(level.length / width);
            }
            [left, bottom] = [left + width, Math.max(bottom, row)];
        }
        this.fit();
    }
    /** Dims what does not contain the text, and zooms in on the rest. */
    filter(text) {
        const found = this.graph.nodes().filter((node) => node.data("text").includes(text));
        this.graph.elements().addClass("dimmed");
        found.closedNeighborhood().removeClass("dimmed");
        this.fit();
    }
    highlight(hops) {
        this.graph.nodes().removeClass("passed");
        for (const hop of hops)
            this.graph.getElementById(id(hop)).addClass("passed");
        this.fit();
    }
    fit() {
        this.graph.resize().fit(this.graph.nodes().not(".dimmed"), 20);
    }
}
export class Path {
    graph;
    constructor(container) {
        this.graph = create(container).userZoomingEnabled(false);
    }
    show({ hops, verdict }) {
        this.graph.elements().remove();
        hops.forEach((hop, at) => {
            const end = { delivered: "passed", dropped: "failing", unknown: "" }[verdict];
            const classes = at === hops.length - 1 ? end : "";
            this.graph.add({ data: { id: `${at}`, ...data(hop) }, position: { x: at * 185, y: 0 }, classes });
            if (at > 0)
                this.graph.add({ data: { source: `${at - 1}`, target: `${at}` }, classes: "step" });
        });
        this.graph.resize().fit(undefined, 10);
    }
}
