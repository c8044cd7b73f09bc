import type { Page } from "@playwright/test";
import { readFileSync } from "node:fs";
import { expect, test } from "./bed";

/** A call with the page's session, past its buttons. */
const call = (page: Page, method: string, data: object) =>
  page.request.post(`/redoubt.admin.v1.AdminService/${method}`, { data });

test("a viewer is offered no action, and the node refuses one", async ({ page, site }) => {
  await site.signIn(page, "vera", "viewer");
  await page.goto("/#/groups/wiki/failover");
  await expect(page.getByText("Your role is viewer")).toBeVisible();
  await expect(page.getByRole("button", { name: "Start test failover" })).toBeDisabled();
  expect(await (await call(page, "UnplannedFailover", { group: "wiki" })).text()).toContain("viewer is read-only");
  for (const method of ["PutAlertChannel", "TestAlerts", "SetArchive", "RemoveArchive", "SetLink", "ApproveHost"])
    expect(await (await call(page, method, {})).text()).toContain("viewer is read-only");
  for (const [address, loaded] of [
    ["alerts?form=add-channel", "Deliveries"],
    ["site/nodes?form=add-node", "The site has"],
    ["site/hosts?form=add-link", "Protected host"],
    ["site/archive?form=archive", "There is no archive"],
  ] as const) {
    await page.goto(`/#/${address}`);
    await expect(page.getByRole("main")).toContainText(loaded);
    await expect(page.getByRole("button", { name: /^(Add|Limit|Set up|Save)/ })).toHaveCount(0);
  }
  expect((await page.request.get("/download/disk?group=wiki&disk=data&at=latest")).status()).toBe(403);
  expect(readFileSync(`${site.dir}/t1/log`, "utf8")).toMatch(/UnplannedFailover peer=viewer\/vera .*reason=denied/);
});

test("a job at another node has the person's name", async ({ page, site }) => {
  await site.protect("payroll");
  await site.signIn(page, "Zoë Ng", "operator");
  await expect(await call(page, "PlannedFailover", { group: "payroll", node: "t3" })).toBeOK();
  expect(await site.run("t3", "--json", "job", "list", "payroll")).toContain("operator/Zoë Ng");
  await expect(await call(page, "CancelFailover", { group: "payroll" })).toBeOK();
});

test("only the operator whom a plan names confirms", async ({ page, site }) => {
  const step = "{name: ask, confirm: Go on, operators: [bob]}";
  const plan = `{version: 1, name: named, stages: [{name: all, groups: [{name: mail}], post: [${step}]}]}`;
  await site.run("t1", "plan", "put", site.file("named.yaml", plan));
  await expect(await call(page, "StartPlan", { name: "named", kind: "test" })).toBeOK();
  const confirm = async () => {
    await page.goto("/#/runs/named/1");
    await page.getByRole("button", { name: "Confirm", exact: true }).click();
  };
  await confirm();
  await expect(page.getByText("alice is not one of the operators who may")).toBeVisible();
  await site.signIn(page, "bob", "operator");
  await confirm();
  await expect(page.getByText(/Confirmed by .*bob/)).toBeVisible();
  await expect(() => site.run("t1", "plan", "cleanup", "named/1")).toPass();
});

test("an open page is shut when its person is revoked", async ({ page, site }) => {
  await site.signIn(page, "leaver", "operator");
  await expect(page.getByText("Live", { exact: true })).toBeVisible();
  await site.run("t2", "host", "revoke", "operator/leaver");
  await expect(page.getByRole("heading", { name: "Sign in" })).toBeVisible();
  await expect(page.getByRole("alert")).toContainText("session has ended");
  await site.signIn(page, "leaver", "operator"); // Root's link lifts the revocation.
  await expect(page.getByText("Live", { exact: true })).toBeVisible();
});
