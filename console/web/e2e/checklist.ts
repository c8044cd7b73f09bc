// From a new site of one node to a proven one. Only the join commands that the page shows are run outside it.
import type { Page } from "@playwright/test";
import { readFileSync } from "node:fs";
import { test as base, expect } from "./bed";
import { button, card, confirm, presentable } from "./operator";
import { Site } from "./site";

const setting = (name: string) => `${process.env[`SITE_${name}`]}`;

class NewSite extends Site {
  override async invite(_: string, role: string): Promise<string> {
    return setting(role.toUpperCase());
  }
}

const test = base.extend({ site: async ({ site: _shared }, use) => use(new NewSite()) });

async function control(path: string, body = ""): Promise<void> {
  const response = await fetch(`${setting("CONTROL")}/${path}`, { method: "POST", body });
  expect(await response.text()).toBe("");
}

const item = (page: Page, title: string) => card(page, "Checklist").getByRole("listitem", { name: title });
const dialog = (page: Page) => page.getByRole("dialog");

/** Goes to the overview, and opens an item's form. */
async function open(page: Page, title: string, label: string): Promise<void> {
  await page.goto("/#/");
  await item(page, title).locator("a, button").getByText(label, { exact: true }).click();
}

async function expectDone(page: Page, title: string): Promise<void> {
  await page.goto("/#/");
  await expect(item(page, title)).toContainText("(done)");
}

/** Saves screenshots in test-results, at a desk and on a phone. */
async function look(page: Page, name: string): Promise<void> {
  const fullPage = !(await dialog(page).count());
  for (const size of [{ width: 390, height: 844 }, page.viewportSize()!]) {
    await page.setViewportSize(size);
    await page.screenshot({ path: test.info().outputPath(`${name}-${size.width}.png`), fullPage });
  }
}

/** Creates a token in the open dialog, runs the command that appears on a computer, and approves that. */
async function join(page: Page, computer: string): Promise<void> {
  await look(page, `add-${computer}`);
  await confirm(page, "Create token");
  const joined = control(computer, await page.getByRole("status").locator("pre").innerText());
  const approved = async () => {
    await button(page.getByRole("row").filter({ hasText: computer }), "Approve").click();
    await look(page, `approve-${computer}`);
    await confirm(page, "Approve");
  };
  await Promise.all([joined, approved()]);
}

/** A viewer sees the items, is offered no form, and is refused every call that completes or dismisses one. */
async function viewerCanDoNothing(viewer: Page): Promise<void> {
  const { origin } = new URL(viewer.url());
  await expect(card(viewer, "Checklist").getByRole("listitem")).toHaveCount(8);
  await expect(card(viewer, "Checklist").locator("button, a")).toHaveCount(0);
  const calls = {
    DismissChecklistItem: { name: "lock" },
    CreateToken: { role: "source" },
    ApproveHost: { name: "s1" },
    CreateGroup: { host: "s1" },
    VerifyRecoveryKey: {},
    PutAlertChannel: { url: setting("WEBHOOK") },
    TestAlerts: {},
    TestFailover: { group: "shop" },
    LockRetention: { group: "shop", period: "1d" },
    SetArchive: { url: setting("BUCKET") },
    ArchivePoint: { group: "shop" },
  };
  for (const [method, data] of Object.entries(calls)) {
    const answer = await viewer.request.post(`${origin}/redoubt.admin.v1.AdminService/${method}`, { data });
    expect(await answer.text(), method).toContain("viewer is read-only");
  }
  for (const [address, label] of Object.entries({
    "site/hosts?form=add-host": "Hosts",
    "site/nodes?form=add-node": "Nodes",
    "site/archive?form=archive": "Archive",
    "alerts?form=add-channel": "Alerts",
  })) {
    await viewer.goto(`${origin}/#/${address}`);
    await expect(viewer.getByRole("main")).toContainText(label);
    await expect(dialog(viewer)).toHaveCount(0);
  }
  await viewer.goto(`${origin}/#/`);
}

test("an operator completes the checklist, and a viewer cannot", async ({ page, site, browser }) => {
  const viewer = await (await browser.newContext()).newPage();
  await site.signIn(viewer, "vera", "viewer");

  await test.step("a new site", async () => {
    await expect(card(page, "Checklist")).toContainText("0 of 8 done");
    await expect(page.getByRole("main")).toContainText("8 checklist items open");
    await expect(page.getByRole("main")).not.toContainText("no warnings");
    await presentable(page);
    await look(page, "new");
    await viewerCanDoNothing(viewer);
    await look(viewer, "viewer");
  });

  await test.step("an item is dismissed for everyone, and restored", async () => {
    await open(page, "Run three nodes", "Dismiss");
    await confirm(page, "Dismiss");
    await expect(card(viewer, "Checklist")).toContainText("0 of 8 done, 1 dismissed");
    await expect(button(viewer, "Restore")).toHaveCount(0);
    await look(page, "dismissed");
    await open(page, "Run three nodes", "Restore");
    await expect(item(page, "Run three nodes")).toContainText("(open)");
    await page.goto("/#/events");
    await expect(page.getByRole("main")).toContainText(
      /restored the checklist item nodes.*dismissed the checklist item nodes/,
    );
  });

  await test.step("a host", async () => {
    await open(page, "Add a host", "Add host");
    await join(page, "s1");
    await expectDone(page, "Add a host");
  });

  await test.step("a disk", async () => {
    await open(page, "Protect a disk", "Protect a disk");
    await dialog(page).getByLabel("shop.img").check();
    await dialog(page).getByLabel("Group", { exact: true }).fill("shop");
    await look(page, "disk");
    await confirm(page, "Protect");
    await expectDone(page, "Protect a disk");
  });

  await test.step("the recovery key", async () => {
    const key = setting("RECOVERY_KEY");
    const sent: string[] = [];
    page.on("request", (request) => sent.push(request.url() + request.postDataBuffer()?.toString("latin1")));
    await open(page, "Verify the recovery key", "Verify key");
    const mistyped = key.slice(0, -1) + (key.endsWith("Q") ? "P" : "Q");
    const ofNode = readFileSync(`${site.dir}/t1/id/storage.key`, "utf8");
    for (const [typed, refusal] of [
      [key.slice(0, -1), "No complete key"],
      [mistyped, "typing error"],
      [`${key} ${ofNode}`, "several different keys"],
      [ofNode, "not the site's recovery key"],
    ] as const) {
      await dialog(page).getByLabel("Recovery key", { exact: true }).fill(typed);
      await button(dialog(page), "Verify key").click();
      await expect(dialog(page).getByRole("alert")).toContainText(refusal);
    }
    await presentable(page);
    await look(page, "key");
    await expect(item(page, "Verify the recovery key")).toContainText("(open)");

    // As Notepad saves it, in lower case and over two lines.
    const buffer = Buffer.from(
      `\ufeffOur key:\r\n${key.slice(0, 40)}\r\n${key.slice(40)}\r\n`.toLowerCase(),
      "utf16le",
    );
    await dialog(page).getByLabel("Recovery key", { exact: true }).clear();
    await dialog(page).getByLabel("Or the file").setInputFiles({ name: "key.txt", mimeType: "text/plain", buffer });
    await confirm(page, "Verify key");
    await expectDone(page, "Verify the recovery key");
    const stored = await page.evaluate(() => JSON.stringify([localStorage, sessionStorage]));
    const traces = [...sent, stored, await page.content(), readFileSync(`${site.dir}/t1/log`, "utf8")];
    expect(traces.filter((trace) => trace.toUpperCase().includes(key.slice(16, 40)))).toEqual([]);
  });

  await test.step("an alert counts only when it is delivered", async () => {
    await open(page, "Receive an alert", "Add channel");
    await dialog(page).getByLabel("Name", { exact: true }).fill("on-call");
    await dialog(page).getByLabel("Kind", { exact: true }).selectOption("webhook");
    await dialog(page).getByLabel("URL", { exact: true }).fill(setting("WEBHOOK"));
    await look(page, "channel");
    await confirm(page, "Add channel");
    await open(page, "Receive an alert", "Send test alert");
    await expect(item(page, "Receive an alert").getByRole("alert")).toContainText("503");
    await expect(item(page, "Receive an alert")).toContainText("(open)");
    await look(page, "alert-failed");
    await control("repair-webhook");
    await page.goto("/#/alerts"); // A real alert may complete the item first, and remove its button.
    await button(page, "Test").click();
    await expect(page.getByRole("main")).toContainText("delivered a test message");
    await expectDone(page, "Receive an alert");
  });

  await test.step("a test failover", async () => {
    await open(page, "Pass a test failover", "Test failover");
    await button(page, "Start test failover").click();
    await button(page, "End test").click();
    await confirm(page, "End test");
    await expectDone(page, "Pass a test failover");
  });

  await test.step("a lock", async () => {
    await open(page, "Lock recovery points", "Set lock");
    await dialog(page).getByLabel("Period").fill("1d");
    await button(dialog(page), "Preview").click();
    await confirm(page, "Lock retention", "shop");
    await expectDone(page, "Lock recovery points");
  });

  await test.step("the archive counts only with a point and a schedule", async () => {
    await open(page, "Keep a copy in an archive", "Set up archive");
    await dialog(page).getByLabel("Bucket", { exact: true }).fill(setting("BUCKET"));
    await dialog(page).getByLabel("Access key").fill(setting("ACCESS_KEY"));
    await dialog(page).getByLabel("Secret key").fill(setting("SECRET_KEY"));
    await look(page, "archive");
    await confirm(page, "Save");
    await page.goto("/#/");
    await expect(item(page, "Keep a copy in an archive")).toContainText("has no recovery point yet");
    await look(page, "nearly");
    await viewerCanDoNothing(viewer);
    await open(page, "Keep a copy in an archive", "Archive a point");
    await look(page, "archive-now");
    await confirm(page, "Archive a point");
    await expect(item(page, "Keep a copy in an archive")).toContainText("no schedule for archiving");
    const policy = "name: archived\narchive: { keep_daily: 2 }\n";
    await site.run("t1", "policy", "put", site.file("archived.yaml", policy));
    await expectDone(page, "Keep a copy in an archive");
  });

  // This comes last, so that no election can interrupt another step.
  await test.step("three nodes", async () => {
    await open(page, "Run three nodes", "Add node");
    await join(page, "t2");
    await page.goto("/#/");
    await expect(item(page, "Run three nodes")).toContainText(/\(open\).*has 2 nodes/);
    await open(page, "Run three nodes", "Add node");
    await join(page, "t3");
    await page.goto("/#/");
  });

  await expect(card(page, "Checklist")).toContainText("8 of 8 done");
  await expect(page.getByRole("main")).toContainText("no warnings");
  await look(page, "done");
  await button(page, "Show items").click();
  await expect(card(page, "Checklist").getByRole("listitem")).toHaveCount(8);
  await presentable(page);
});
