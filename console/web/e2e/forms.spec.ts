import type { Locator, Page } from "@playwright/test";
import { writeFileSync } from "node:fs";
import { parse } from "yaml";
import { Definition } from "../src/definition";
import { expect, test } from "./bed";
import { act, button, card, part, presentable } from "./operator";

const field = (within: Page | Locator, label: string) => within.getByLabel(label, { exact: true });

async function fill(within: Page | Locator, values: Record<string, string>) {
  for (const [label, value] of Object.entries(values)) {
    const control = field(within, label);
    if (await control.evaluate(({ tagName }) => tagName === "SELECT")) await control.selectOption(value);
    else await control.fill(value);
  }
}

async function save(page: Page) {
  await button(page, "Save").click();
  await expect(button(page, "Edit")).toBeVisible();
}

test("every setting of a policy is written in the form", async ({ page, site }) => {
  await page.goto("/#/policies");
  await fill(page, { Name: "007", "Host labels": "env", "RPO target": "soon" });
  await expect(field(page, "RPO target")).toHaveAccessibleDescription(/"soon" is not valid/);
  await expect(field(page, "Host labels")).toHaveAttribute("aria-invalid", "true");
  await expect(button(page, "Save")).toBeDisabled();
  await presentable(page);

  const folded = page.locator(".form details:not([open]) summary");
  while (await folded.count()) await folded.first().click();
  await button(page, "Add check").click();
  await fill(page, {
    Description: "",
    Priority: "-3",
    "Host labels": "env = nowhere, rack=04",
    "RPO target": "90",
    "RPO target: unit": "seconds",
    "Keep bookmarks for": "30",
    "Lock recovery points for": "7",
    "Groups without ransomware detection": "*",
    "Daily points to archive": "14",
    "Weekly points to archive": "8",
    "Monthly points to archive": "6",
    "Yearly points to archive": "0",
    "Archive a point every": "6h",
    "Keep each archived point for": "2",
    "Point to archive": "Last clean point",
    "Store flushed writes on": "The serving node only",
    "Verify every": "0",
    "Verification rate": "32MiB",
    "Data shards": "2",
    "Parity shards": "1",
    "Bandwidth limit": "mon-fri 08:00-18:00 2MiB, 20MiB",
    "Start the first copy": "2040-01-09 10pm",
    "Skip recovery points above a lag of": "20",
    "A write is safe at": "The relay",
    "Relays per write": "2",
    "Wait for an unreachable relay for": "30",
    "Journal size limit": "8GiB",
    "When the journal is full": "Make writes wait",
    "Longest wait of a write": "5",
    "Journal file size": "16MiB",
    "Capture of new VMs": "Continuous",
    "Take a snapshot every": "15",
    "NBD clients allowed over TCP": "a, b",
    Script: "e2fsck",
    "Run every": "3",
    "Point to check": "Last clean point",
    "Record the disks' checksums": "No",
  });
  await presentable(page);
  await save(page);
  const stored = parse(await site.run("t1", "policy", "show", "007"), { schema: "failsafe" });
  expect(stored).toEqual({
    name: "007",
    priority: "-3",
    match: { hosts: { env: "nowhere", rack: "04" } },
    rpo: "90s",
    bookmark_every: "1h",
    retention: "every=15m,1s=1d,1m=3d,1h=14d,1d=90d,bookmarks=30d",
    retention_lock: "7d",
    detection_off: ["*"],
    archive: {
      keep_daily: "14",
      keep_weekly: "8",
      keep_monthly: "6",
      keep_yearly: "0",
      every: "6h",
      keep: "2d",
      at: "latest-clean",
    },
    production: { flush: "node" },
    verify: { every: "0d", rate: "32MiB" },
    redundancy: { data: "2", parity: "1" },
    link: { limit: "mon-fri 08:00-18:00 2MiB, 20MiB", first_copy: "2040-01-09T22:00:00.000Z", coalesce_after: "20m" },
    safe_at: "relay",
    relay_copies: "2",
    relay_wait: "30m",
    journal: { max: "8GiB", on_full: "block", full_wait: "5s", segment: "16MiB" },
    capture: { mode: "continuous", interval: "15s" },
    nbd: { clients: ["a", "b"] },
    checks: [{ script: "e2fsck", every: "3d", at: "latest-clean", hash: "false" }],
  });
  await expect(card(page, "Definition")).toContainText(/Keeps every write for 15 minutes.*RPO target90 seconds/);
  await presentable(page);
  await site.run("t1", "policy", "delete", "007");
});

test("the form keeps comments, unknown keys and the exact text of values", async ({ page, site }) => {
  const policy = `# Zoë's policy
name: kept
match: {groups: {rack: 010, old: no}}

# Agreed with sales
rpo: 5m # at most
verify:
  rate: 8MiB # slow disks
checks: []
`;
  writeFileSync(`${site.dir}/kept.yaml`, policy.replaceAll("\n", "\r\n"), "latin1");
  await site.run("t1", "policy", "put", `${site.dir}/kept.yaml`);
  await page.goto("/#/policies/kept");
  await button(page, "Edit").click();
  await field(page, "RPO target").clear();
  await field(page, "RPO target").pressSequentially("120");
  await field(page, "Verification rate").clear();
  await save(page);
  const edited = `${policy.replace("5m", "120m").replace(/verify.*\n.*\n/, "")}\n# slow disks\n`;
  expect(await site.run("t1", "policy", "show", "kept")).toBe(edited);

  for (const text of ["null", `- a: "b" #c\\d, {e} 'ü' 🙂\n\t<b>f</b> `]) {
    await button(page, "Edit").click();
    await field(page, "Description").fill(text);
    await save(page);
    const { policies } = await site.json<{ policies: object[] }>("t1", "policy", "list");
    expect(policies).toContainEqual(expect.objectContaining({ name: "kept", description: text }));
  }

  await button(page, "Edit").click();
  await button(page, "YAML").click();
  const yaml = field(page, "The policy in YAML");
  await yaml.fill("name: [kept");
  await expect(button(page, "Form")).toBeDisabled();
  await yaml.fill(`${policy}later: {key: 1.50}\n`);
  await button(page, "Form").click();
  await field(page, "RPO target").fill("6");
  await expect(card(page, "Definition")).toContainText("later: unknown key");
  await button(page, "YAML").click();
  await expect(yaml).toHaveValue(`${policy.replace("5m", "6m")}later: {key: 1.50}\n`);
  await site.run("t1", "policy", "delete", "kept");
});

test("a plan is extended and reordered in the form", async ({ page, site }) => {
  const head = "version: 1\nname: formed\nnode: t1\nstages:\n";
  const web = "  # Needs the database\n  - name: web\n    groups:\n      - {name: wiki} # small\n";
  await site.run("t1", "plan", "put", site.file("formed.yaml", `${head}${web}      - name: shop\n`));
  await page.goto("/#/plans/formed");
  await button(page, "Edit").click();
  await button(page, "Remove: Group 2").click();
  await part(page, "Unattended runs").getByLabel("Test").check();
  await button(page, "Add stage").click();
  await fill(part(page, "Stage 2"), { "Stage name": "database" });
  await button(page, "Up: Stage 2").click();

  const stage = part(page, "Stage 1");
  await expect(field(stage, "Stage name")).toHaveValue("database");
  await button(stage, "Add group").click();
  await fill(stage, { "Group name": "maill" });
  await expect(field(stage, "Group name")).toHaveAccessibleDescription(/maill/);
  await stage.getByText("Options").click();
  await fill(stage, { "Group name": "mail", "Serving node": "t2" });
  await stage.getByLabel("Copy the disks").check();

  const before = part(stage, "Before the failover");
  await button(before, "Add confirmation").click();
  await before.getByText("Options").click();
  await fill(before, { "Action name": "ask", Question: "Are the users away?", "Who may confirm": "ann bob" });
  await field(before, "Unplanned").check();

  const after = part(stage, "After the failover");
  await button(after, "Add script").click();
  await button(after, "Add argument").click();
  await after.getByText("Options").click();
  await fill(after, {
    "Action name": "check",
    Script: "e2fsck",
    Value: "--label=a, b",
    Timeout: "5",
    Direction: "Failover only",
    "If it fails": "Continue",
  });
  await presentable(page);

  // This site runs no plan scripts, and that is its only objection.
  await expect(field(after, "Script")).toHaveAccessibleDescription(/no script directory/);
  await expect(page.getByText("1 error", { exact: true })).toBeVisible();
  await button(page, "YAML").click();
  expect(parse(await field(page, "The plan in YAML").inputValue()).stages[0].post).toEqual([
    {
      name: "check",
      script: "e2fsck",
      args: ["--label=a, b"],
      timeout: "5m",
      direction: "failover",
      on_error: "continue",
    },
  ]);
  await button(page, "Form").click();
  await button(after, "Remove: Action 1").click();
  await save(page);
  expect(await site.run("t1", "plan", "show", "formed")).toContain(`${head}  - name: database
    groups:
      - name: mail
        node: t2
        hydrate: true
    pre:
      - name: ask
        confirm: Are the users away?
        operators:
          - ann
          - bob
        when:
          - unplanned
${web}unattended:
  - test
`);
  await act(page, "Delete", "formed");
});

test("a relative time does not move between the preview and the run", async ({ page }) => {
  await page.goto("/#/plans/webshop");
  const point = page.getByRole("textbox", { name: "Recovery point" });
  await point.fill("25:00");
  await expect(card(page, "Start a run").getByRole("alert")).toContainText("no such time of day");
  const timeIn = async (call: string) => {
    const time = /2\d{3}-[\d-]+T[\d:.]+Z/;
    const request = await page.waitForRequest((r) => r.url().endsWith(call) && time.test(r.postData() ?? ""));
    return time.exec(request.postData()!)![0];
  };
  const [previewed] = await Promise.all([timeIn("PredictPlan"), point.fill("-1s")]);
  await page.route("**/StartPlan", (request) => request.abort()); // Other tests use this plan's groups.
  await button(page, "Start test run").click();
  const [started] = await Promise.all([
    timeIn("StartPlan"),
    button(page.getByRole("dialog"), "Start test run").click(),
  ]);
  expect(started).toBe(previewed);
});

test("an undone edit keeps an empty list, which overrides other policies", () => {
  const doc = Definition.parse("name: a\ndetection_off: []\n")!;
  doc.setWords(["detection_off"], ["x"]);
  expect(parse(doc.toString()).detection_off).toEqual(["x"]);
  doc.setWords(["detection_off"], []);
  expect(parse(doc.toString()).detection_off).toEqual([]);
});
