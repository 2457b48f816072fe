// The page on a real cluster that the end-to-end test `ui` has prepared.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import process from "node:process";
import test from "node:test";
import { labels, open } from "./browser.js";

test("the page follows the cluster and draws a trace", async (t) => {
  const { page, done } = await open(t);
  const shown = (await labels(page, "#graph")).map((label) => label.split("\n")[0]);
  for (const label of ["Vpc ovn-cluster", "Subnet data", "Gateway n2", "Vpc tenant", "Vlan office"]) {
    assert.ok(shown.includes(label), `${label} is not in ${shown}`);
  }
  await page.waitForSelector("#failing :text('Subnet overlapping')");

  await page.fill("[name=source]", "store/");
  await page.waitForSelector("#names option:has-text('store/web')", { state: "attached" });
  await page.fill("[name=source]", "store/web");
  await page.fill("[name=destination]", "svc/store/db");
  await page.click("button");
  await page.waitForSelector("#verdict.dropped");
  assert.equal(await page.textContent("#verdict"), "dropped by NetworkPolicy store/db: no ingress rule allows TCP 8080");
  const kinds = (await labels(page, "#path")).map((label) => label.split(" ")[0]);
  assert.deepEqual(kinds, ["Pod", "Subnet", "Service", "Vpc", "Subnet", "NetworkPolicy"]);
  await done("trace");

  execFileSync(process.env.KUBECTL, ["delete", "subnet", "overlapping"]);
  await page.waitForSelector("#failing :text('Subnet overlapping')", { state: "detached" });
  await page.fill("[name=source]", "store/<b>nobody");
  await page.click("button");
  await page.waitForSelector("#verdict.unknown:has-text('<b>nobody')");
});
