// The page with 100 subnets, 10,000 failing pods and markup in object text, from a fake kubectl.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { once } from "node:events";
import { tmpdir } from "node:os";
import test from "node:test";
import { labels, open } from "./browser.js";

const MARKUP = "<img src=x onerror=document.title='changed'>";
const many = (count, make) => Array.from({ length: count }, (_, at) => make(at));

function kubectl(t) {
  const folder = mkdtempSync(`${tmpdir()}/weir-ui-`);
  t.after(() => rmSync(folder, { recursive: true }));
  const lists = {
    objects: [
      ...many(10, (at) => ({ kind: "Vpc", metadata: { name: `vpc-${at}` }, status: { default: at === 0 } })),
      ...many(100, (at) => ({
        kind: "Subnet",
        metadata: { name: `subnet-${at}` },
        spec: { vpc: `vpc-${at < 64 ? 0 : 1 + (at % 9)}`, cidrBlock: `10.${at}.0.0/24` },
        status: {
          v4usingIPs: 2 * at,
          v4availableIPs: 253 - 2 * at,
          conditions: at === 7 ? [{ type: "Ready", status: "False", reason: "Invalid", message: MARKUP }] : [],
        },
      })),
    ],
    pods: many(10_000, (at) => ({ kind: "Pod", metadata: { namespace: "load", name: `pod-${at}`, uid: `${at}` } })),
    events: many(10_000, (at) => ({
      involvedObject: { uid: `${at}` },
      source: { component: "kube-ovn-controller" },
      reason: "AcquireAddressFailed",
      message: "the subnet is exhausted",
    })),
  };
  for (const [name, items] of Object.entries(lists)) writeFileSync(`${folder}/${name}`, JSON.stringify({ items }));
  const script = `case "$*" in *" pods "*) f=pods ;; *" events "*) f=events ;; *) f=objects ;; esac; cat "${folder}/$f"`;
  writeFileSync(`${folder}/kubectl`, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  return { KUBECTL: `${folder}/kubectl` };
}

test("a large cluster stays usable, text stays text, and other origins are refused", async (t) => {
  const { page, url, browser, done } = await open(t, kubectl(t));
  assert.equal(await page.textContent("#summary"), "VPCs: 10 · Subnets: 100 · Failing: 10001");
  assert.equal((await labels(page, "#graph")).length, 111);
  assert.equal(await page.textContent("#failing li:last-child"), "and 9801 more");
  assert.equal(await page.textContent("#failing small"), `Invalid: ${MARKUP}`);
  assert.deepEqual([await page.locator("img").count(), await page.title()], [0, "Weir"]);
  await done("large");

  await page.fill("#filter", "10.42.");
  assert.deepEqual(await labels(page, "#graph"), ["Vpc vpc-0", "Subnet subnet-42\n10.42.0.0/24", "Gateway on every node"]);
  assert.equal(await page.textContent("#usage"), "subnet-42IPv4: 84 used, 169 free");
  await page.fill("#filter", "pod-9999");
  assert.equal(await page.textContent("#failing strong"), "Pod load/pod-9999");

  const site = createServer((_, response) => response.end(`<script src="${url}api/state"></script>`));
  await once(site.listen(0, "127.0.0.1"), "listening");
  t.after(() => site.close());
  const other = await browser.newPage();
  const [answer] = await Promise.all([
    other.waitForResponse(`${url}api/state`),
    other.goto(`http://127.0.0.1:${site.address().port}/`),
  ]);
  assert.equal(answer.status(), 403);
  assert.equal((await other.request.get(new URL("/api/state", url).href)).status(), 404);
});
