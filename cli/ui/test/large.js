// The page with 100 subnets, 10,000 failing pods, 22 workloads and markup in object text, from a fake kubectl.

import assert from "node:assert/strict";
import { mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { once } from "node:events";
import { tmpdir } from "node:os";
import test from "node:test";
import { labels, open, serve } from "./browser.js";

const MARKUP = "<img src=x onerror=document.title='changed'>";
const many = (count, make) => Array.from({ length: count }, (_, at) => make(at));

function kubectl(t) {
  const folder = mkdtempSync(`${tmpdir()}/weir-ui-`);
  t.after(() => rmSync(folder, { recursive: true }));
  const lists = {
    nothing: [],
    vpcs: many(10, (at) => ({ kind: "Vpc", metadata: { name: `vpc-${at}` }, status: { default: at === 0 } })),
    subnets: many(100, (at) => ({
      kind: "Subnet",
      metadata: { name: `subnet-${at}` },
      spec: { vpc: `vpc-${at < 64 ? 0 : 1 + (at % 9)}`, cidrBlock: `10.${at}.0.0/24` },
      status: {
        v4usingIPs: 2 * at,
        v4availableIPs: 253 - 2 * at,
        conditions: at === 7 ? [{ type: "Ready", status: "False", reason: "Invalid", message: MARKUP }] : [],
      },
    })),
    pods: many(10_000, (at) => ({ kind: "Pod", metadata: { namespace: "load", name: `pod-${at}`, uid: `${at}` } })),
    events: many(10_000, (at) => ({
      involvedObject: { uid: `${at}` },
      source: { component: "kube-ovn-controller" },
      reason: "AcquireAddressFailed",
      message: "the subnet is exhausted",
    })),
  };
  for (const [name, items] of Object.entries(lists)) writeFileSync(`${folder}/${name}`, JSON.stringify({ items }));
  const end = (at) => ({ address: `10.0.0.${at}`, namespace: "shop", workload: `Deployment/service-${at}` });
  const flow = (at, port, verdict) => ({ node: "n1", direction: "ingress", verdict, protocol: "TCP", port, source: end(at), destination: end(at + 1) });
  const flows = [...many(21, (at) => flow(at, 80, "allowed")), flow(20, 8080, "denied")];
  writeFileSync(`${folder}/flows`, JSON.stringify({ items: flows, time: 0, warnings: [] }));
  const script = `case "$*" in
    *" exec "*) echo {}; exit ;;
    *jsonpath*) echo a; exit ;;
    *"/flows?"*) file=flows ;;
    *"/pods?"*) file=pods ;;
    *"/events?"*) file=events ;;
    */vpcs) file=vpcs ;;
    */subnets) file=subnets ;;
    *) file=nothing ;;
  esac
  cat "${folder}/$file"`;
  writeFileSync(`${folder}/kubectl`, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  const addSubnet = () => {
    const added = { kind: "Subnet", metadata: { name: "added" }, spec: { vpc: "vpc-1", cidrBlock: "10.200.0.0/24" } };
    writeFileSync(`${folder}/next`, JSON.stringify({ items: [...lists.subnets, added] }));
    renameSync(`${folder}/next`, `${folder}/subnets`);
  };
  return { environment: { KUBECTL: `${folder}/kubectl` }, addSubnet };
}

const zoom = (page, selector) => page.$eval(selector, ({ _cyreg }) => _cyreg.cy.zoom());

test("a large cluster stays usable, text stays text, and other origins are refused", async (t) => {
  const { page, url, browser, done } = await open(t, kubectl(t).environment);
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

test("the filter, the zoom, a selection and the fields outlast changes, and a stopped server is noticed", async (t) => {
  const { environment, addSubnet } = kubectl(t);
  const { page, server, url, done } = await open(t, environment);
  for (const text of ["VPC-0 ", "10.7.0.9"]) {
    await page.fill("#filter", text);
    assert.equal(await page.textContent("#failing strong"), "Subnet subnet-7", text);
  }

  await page.mouse.move(400, 300);
  await page.mouse.wheel(0, 300);
  await page.waitForFunction("document.querySelector('#graph')._cyreg.cy.zoom() < 1");
  await page.$eval("#failing small", (text) => text.ownerDocument.getSelection().selectAllChildren(text));
  const view = async () => [await labels(page, "#graph"), await zoom(page, "#graph"), await page.evaluate("String(getSelection())")];
  const before = await view();
  addSubnet();
  await page.waitForSelector("#summary:has-text('Subnets: 101')");
  assert.deepEqual(await view(), before);
  assert.equal(before[2], `Invalid: ${MARKUP}`);

  await page.fill("#filter", "");
  await page.selectOption("#view", "Workloads");
  await page.waitForSelector("#denials li:has-text('TCP 8080 denied')");
  assert.ok(12 * (await zoom(page, "#map")) >= 10, "the labels are too small");
  await done("many-workloads");
  await page.fill("#filter", "service-21");
  await done("filtered-workloads");

  await page.setViewportSize({ width: 760, height: 800 });
  await page.fill("[name=source]", "shop/");
  await page.fill("[name=destination]", "10.0.0.1:80");
  await page.reload();
  await page.click("button");
  await page.waitForSelector("#verdict.unknown:has-text('write NAMESPACE/POD')");
  await done("narrow");

  await page.fill("#filter", "no such thing");
  server.kill();
  await page.waitForSelector("#notice:has-text('weir ui is not running. Start it again')");
  await page.waitForSelector("#denials :text('Unknown')");
  await serve(t, environment, new URL(url).port);
  await page.waitForSelector("#notice:has-text('weir ui has restarted')");
});
