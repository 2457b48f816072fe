/** The answers of `weir ui`'s server. */
export function id(object) {
    return `${object.kind}/${object.name}`;
}
export async function get(path, query = {}) {
    const response = await fetch(`api/${path}?${new URLSearchParams(query)}`);
    if (!response.ok)
        throw new Error(await response.text());
    return response.json();
}
