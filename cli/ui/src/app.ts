/** Keeps the page current and runs traces. Object text only ever becomes `textContent`. */

import { get, type State, type Trace, type Workloads } from "./api.js";
import { Path, Topology } from "./graph.js";
import { WorkloadMap } from "./map.js";

const REFRESH_MS = 3000;
/** Longer lists end with a count; the filter finds the rest. */
const MAX_ITEMS = 200;

function find<T extends HTMLElement = HTMLElement>(selector: string): T {
  const element = document.querySelector<T>(selector);
  if (!element) throw new Error(`the page has no ${selector}`);
  return element;
}

function make<K extends keyof HTMLElementTagNameMap>(tag: K, ...children: (string | Node)[]): HTMLElementTagNameMap[K] {
  const element = document.createElement(tag);
  element.append(...children);
  return element;
}

function message(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

const topology = new Topology(find("#graph"));
const filter = find<HTMLInputElement>("#filter");
const [view, namespace] = [find<HTMLSelectElement>("#view"), find<HTMLInputElement>("#namespace")];
let map: WorkloadMap | undefined;
let path: Path | undefined;
let state: State = { vertices: [], edges: [], usage: [], failing: [] };

function list<T extends { name: string }>(selector: string, all: T[], row: (item: T) => (string | Node)[]): void {
  const byCidr = new Set(state.vertices.filter(({ detail }) => detail.includes(filter.value)).map(({ name }) => name));
  const items = all.filter(({ name }) => name.includes(filter.value) || byCidr.has(name));
  const rows = items.slice(0, MAX_ITEMS).map((item) => make("li", ...row(item)));
  if (items.length > MAX_ITEMS) rows.push(make("li", `and ${items.length - MAX_ITEMS} more`));
  find(selector).replaceChildren(...(rows.length > 0 ? rows : [make("li", "None")]));
}

function showLists(): void {
  list("#failing", state.failing, ({ kind, name, reason, message }) => [
    make("strong", `${kind} ${name}`),
    make("small", `${reason}: ${message}`),
  ]);
  const count = (number: number): string => (number < 1e9 ? number.toLocaleString("en") : number.toExponential(1));
  list("#usage", state.usage, ({ kind, name, family, used, available }) => [
    make("strong", kind === "Subnet" ? name : `${kind} ${name}`),
    make("small", `${family}: ${count(used)} used, ${count(available)} free`),
    Object.assign(make("meter"), { low: 0.75, high: 0.9, optimum: 0, value: available ? used / (used + available) : 1 }),
  ]);
}

/** It needs only the right to list flows, so it does not depend on the rest of the page. */
async function showMap(): Promise<void> {
  const asked = namespace.value.trim();
  const empty = (error: unknown): Workloads => ({ vertices: [], edges: [], warnings: [message(error)] });
  const workloads = await get<Workloads>("map", { namespace: asked }).catch(empty);
  if (asked !== namespace.value.trim()) return;
  map ??= new WorkloadMap(find("#map"));
  map.show(workloads);
  map.filter(filter.value);
  const legend = "Connections of the last five minutes: allowed in green, audited in amber, denied in red.";
  find("#legend").textContent = [legend, ...workloads.warnings].join(" ");
  const name = (vertex: string): string => vertex.replace("/", " ");
  const denials = workloads.edges.filter(({ verdict }) => verdict !== "allowed");
  list("#denials", denials.map((edge) => ({ ...edge, name: `${name(edge.source)} → ${name(edge.target)}` })), (edge) => [
    Object.assign(make("strong", edge.name), { className: edge.verdict }),
    make("small", `${edge.ports.slice(0, 8).join(", ")} ${edge.verdict} on ${edge.rules.join("; ")}`),
  ]);
}

function changeView(): void {
  const workloads = view.value === "Workloads";
  for (const selector of ["#map", "#legend", "#namespace", "#verdicts"]) find(selector).hidden = !workloads;
  find("#graph").hidden = workloads;
  if (workloads) void showMap();
}

async function refresh(): Promise<void> {
  if (!document.hidden && !find("#map").hidden) await showMap();
  try {
    if (!document.hidden) {
      state = await get<State>("state");
      const count = (kind: string): number => state.vertices.filter((vertex) => vertex.kind === kind).length;
      find("#summary").textContent = `VPCs: ${count("Vpc")} · Subnets: ${count("Subnet")} · Failing: ${state.failing.length}`;
      topology.show(state);
      showLists();
    }
  } catch (error) {
    find("#summary").textContent = `Not current: ${message(error)}`;
  }
  setTimeout(refresh, REFRESH_MS);
}

async function trace(form: HTMLFormElement): Promise<void> {
  const [verdict, button] = [find("#verdict"), find<HTMLButtonElement>("button")];
  Object.assign(verdict, { className: "", textContent: "Tracing…" });
  find("#path").hidden = find("details").hidden = button.disabled = true;
  try {
    const query = Object.fromEntries([...form.querySelectorAll("input")].map(({ name, value }) => [name, value.trim()]));
    const result = await get<Trace>("trace", query);
    const lines = [result.summary, ...result.warnings.map((warning) => `warning: ${warning}`)];
    Object.assign(verdict, { className: result.verdict, textContent: lines.join("\n") });
    const hops = result.hops.map(({ kind, name, detail }) => `${kind} ${name}  ${detail}`);
    find("#raw").textContent = [...hops, "", result.ovnTrace, result.ofprotoTrace].join("\n");
    find("#path").hidden = find("details").hidden = false;
    path ??= new Path(find("#path"));
    path.show(result);
    topology.highlight(result.hops);
  } catch (error) {
    Object.assign(verdict, { className: "unknown", textContent: message(error) });
  }
  button.disabled = false;
}

/** Suggests the namespaces, and once one is typed its pods. */
function suggest(input: HTMLInputElement): void {
  let asked: string | undefined;
  const update = async (): Promise<void> => {
    const namespace = input.value.includes("/") ? (input.value.split("/")[0] ?? "") : "";
    if (namespace === asked) return;
    asked = namespace;
    const names = await get<string[]>("names", { namespace }).catch(() => []);
    find("#names").replaceChildren(...names.map((name) => make("option", name)));
  };
  input.addEventListener("input", update);
  input.addEventListener("blur", () => (asked = undefined));
}

filter.addEventListener("input", () => {
  topology.filter(filter.value);
  map?.filter(filter.value);
  showLists();
});
view.addEventListener("change", changeView);
namespace.addEventListener("change", changeView);
const form = find<HTMLFormElement>("form");
form.addEventListener("submit", (event) => {
  event.preventDefault();
  void trace(form);
});
form.querySelectorAll<HTMLInputElement>("input[list]").forEach(suggest);
void refresh();
