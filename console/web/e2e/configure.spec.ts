import { accessible, expect, test } from "./bed";
import { button, card, confirm, equivalent, keepOnlyOneSecond, part, presentable } from "./operator";

test("a policy is written, shortened after a warning, and deleted; a host is labelled", async ({ page, site }) => {
  await site.protect("archive");
  const retention = async () => (await site.json("t1", "retention", "show", "archive")).policy;
  await site.run("s1", "group", "set", "archive", "--label", "tier=tin");
  const policy = (days: number) =>
    `name: tin\nmatch: {hosts: {env: lab}, groups: {tier: tin}}\nretention: every=15m,1s=${days}d\n`;
  await page.goto("/#/site/policies");
  await page.getByRole("link", { name: "New policy" }).click();
  await button(page, "YAML").click();
  const text = page.getByLabel("The policy in YAML");
  await text.fill("name: tin\nretension: 1d\n");
  await expect(button(page, "Go to line 2")).toBeVisible();
  await text.fill(policy(90));
  await button(page, "Save").click();
  await expect(page.getByRole("heading", { name: "Policy tin" })).toBeVisible();
  expect(await site.run("t1", "policy", "show", "tin")).toBe(policy(90));

  await page.goto("/#/site/hosts");
  await button(page.getByRole("row", { name: /^s1.*Protected host/ }), "Edit labels").click();
  await page.getByRole("textbox", { name: "Labels" }).fill("env=lab");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("dialog")).toContainText(/archiveRetention.*every second for 90 days/);
  await presentable(page);
  await site.follow("t1", await equivalent(page, "env=lab"));
  await confirm(page, "Save labels");
  await expect.poll(retention).toContain("1s=90d");

  await page.goto("/#/site/policies");
  await page.getByRole("link", { name: "tin", exact: true }).click();
  await button(page, "Edit").click();
  await part(page, "Interval 1").getByLabel("for", { exact: true }).fill("2");
  await expect(card(page, "Definition")).toContainText("the retention of group archive would be shortened");
  await presentable(page);
  await button(page, "Save and shorten retention").click();
  const put = await equivalent(page, "--shorten");
  await confirm(page, "Save and shorten retention", "tin");
  await expect.poll(retention).toContain("1s=2d");
  site.file("policy.yaml", policy(1));
  await expect(site.follow("t1", put)).rejects.toThrow("version"); // The form has replaced the version that it names.

  await button(page, "Delete").click();
  await button(page, "Preview").click();
  await expect(page.getByLabel("Type tin")).toBeVisible();
  await accessible(page);
  await confirm(page, "Delete", "tin");
  expect(await site.run("t1", "policy", "list")).not.toContain("tin");
});

test("a group is bookmarked, checked and verified, and its retention is changed", async ({ page, site }) => {
  await site.protect("sales");
  await site.write("sales", 10);
  await page.goto("/#/groups/sales/checks");
  await button(page, "Add bookmark").click();
  await page.getByLabel("Name", { exact: true }).fill("from-the-console");
  await accessible(page);
  await confirm(page, "Add bookmark");
  await expect.poll(() => site.run("t1", "points", "sales")).toContain("from-the-console");

  await button(page, "Run check").click();
  await page.getByLabel("Script").fill("e2fsck");
  await accessible(page);
  await confirm(page, "Run check");
  await expect(card(page, "Recovery checks").getByRole("row").last()).toContainText("Passed");
  expect((await site.json("t1", "check", "list", "sales")).checks[0].passed).toBe(true);

  const verified = async () => (await site.json("s1", "status", "sales")).groups[0].verify?.last?.started;
  const before = await verified();
  await button(page, "Start verification").click();
  await confirm(page, "Start verification");
  await expect.poll(verified).not.toBe(before);
  await expect(card(page, "Verifications")).toContainText("Equal");
  await presentable(page);

  await site.write("sales", 1);
  await page.getByRole("link", { name: "Retention" }).click();
  await button(page, "Change retention").click();
  await keepOnlyOneSecond(page);
  await button(page, "Preview").click();
  await expect(page.getByRole("dialog")).toContainText(/Cannot be undone:.*which deletes \d+ recovery point/);
  await presentable(page);
  await page.getByLabel("Keep every write for", { exact: true }).fill("2h"); // this discards the preview
  for (const [i, step, days] of [
    [1, "1d", "90"],
    [2, "1h", "30"],
    [3, "1m", "1.5"],
  ] as const) {
    await button(page, "Add interval").click();
    await part(page, `Interval ${i}`).getByRole("textbox").first().fill(step);
    await part(page, `Interval ${i}`).getByRole("textbox").last().fill(days);
  }
  await button(page, "Preview").click();
  await expect(page.getByRole("dialog")).toContainText("one point every minute for 36 hours");
  await presentable(page);
  await button(part(page, "Interval 3"), "Remove").click(); // and so does this
  await button(page, "Preview").click();
  await expect(page.getByRole("dialog")).toContainText("which deletes no recovery point yet");
  await confirm(page, "Change retention", "sales");
  expect((await site.json("t1", "retention", "show", "sales")).policy).toBe("every=2h,1h=30d,1d=90d,bookmarks=60d");
  await expect(card(page, "Retention")).toContainText(
    "Keeps every write for 2 hours, one point every hour for 30 days, and one point every day for 90 days. Keeps bookmarks for 60 days.",
  );
});

test("several groups are acted on, with a result for each", async ({ page, site }) => {
  const state = async (group: string) => (await site.json("t1", "status", group)).groups[0].state;
  for (const name of ["mail", "wiki"]) await page.getByRole("checkbox", { name, exact: true }).press("Space");
  await button(page, "Pause replication").click();
  await accessible(page);
  await confirm(page, "Pause replication", "2 groups");
  await expect(card(page, "Results")).toContainText("2 groups: 2 done");
  expect(await Promise.all(["mail", "wiki", "shop"].map(state))).toEqual(["Paused", "Paused", "Protected"]);
  await button(page, "Resume replication").click();
  await confirm(page, "Resume replication");
  await expect(card(page, "Results")).toContainText("Resume replication, 2 groups: 2 done");
  expect(await Promise.all(["mail", "wiki"].map(state))).toEqual(["Protected", "Protected"]);

  await button(page, "Run check").click();
  await page.getByLabel("Script").fill("missing");
  await confirm(page, "Run check");
  await expect(card(page, "Results")).toContainText("0 done, 2 failed");
  await presentable(page);
});

test("a viewer sees no control that configures", async ({ page, site }) => {
  await site.signIn(page, "vera", "viewer");
  await expect(page.getByRole("row", { name: /^shop/ })).toBeVisible();
  await expect(page.getByRole("checkbox")).toHaveCount(0);
  const pages = {
    "site/hosts": "Approved",
    "policies/gold": "Add a bookmark every",
    "groups/shop/checks": "Passed",
    "groups/shop/retention": "The default",
    machines: "Whole servers",
  };
  for (const [address, sign] of Object.entries(pages)) {
    await page.goto(`/#/${address}`);
    await expect(page.getByRole("main")).toContainText(sign);
    await expect(page.getByRole("button", { name: /^(Add|Edit|Revoke|Delete|Run|Start|Change)/ })).toHaveCount(0);
  }
});
