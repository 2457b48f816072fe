/** The answers of `weir ui`'s server. */

export interface Usage {
  kind: string;
  name: string;
  family: string;
  used: number;
  available: number;
}

export interface Failing {
  kind: string;
  name: string;
  reason: string;
  message: string;
}

/** An object in the graph. Its ID is `KIND/NAME`. */
export interface Vertex {
  kind: string;
  name: string;
  detail: string;
}

export interface State {
  vertices: Vertex[];
  edges: [from: string, to: string][];
  usage: Usage[];
  failing: Failing[];
}

/** The connections from one workload to another that have the same verdict. */
export interface Connections {
  source: string;
  target: string;
  verdict: "allowed" | "audited" | "denied";
  ports: string[];
  rules: string[];
}

export interface Workloads {
  vertices: Vertex[];
  edges: Connections[];
  warnings: string[];
}

export interface Trace {
  verdict: "delivered" | "dropped" | "unknown";
  summary: string;
  hops: Vertex[];
  warnings: string[];
  ovnTrace: string;
  ofprotoTrace: string;
}

export function id(object: { kind: string; name: string }): string {
  return `${object.kind}/${object.name}`;
}

export async function get<T>(path: string, query: Record<string, string> = {}): Promise<T> {
  const response = await fetch(`api/${path}?${new URLSearchParams(query)}`);
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}
