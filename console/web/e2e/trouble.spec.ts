import { accessible, expect, test } from "./bed";
import { button, card, presentable } from "./operator";

test("a killed daemon is shown, and the page mends itself with its session", async ({ page, site }) => {
  const live = page.getByText("Live", { exact: true });
  await page.goto("/#/groups/wiki/failover");
  await expect(live).toBeVisible();
  await site.kill("t1");
  await expect(page.getByText("Connection lost")).toBeVisible();
  await expect(live).toBeHidden();
  await accessible(page);

  await expect(() => site.run("t2", "group", "pause", "wiki", "--reason", "meanwhile")).toPass();
  await site.start("t1");
  await expect(live).toBeVisible();
  await expect(page.getByRole("main")).toContainText("Paused");
  await expect(page.getByText("Connection lost")).toBeHidden();
  await expect(() => site.run("t1", "group", "resume", "wiki")).toPass();
});

test("a lost host comes first, and leads to the plan with what it would lose", async ({ page, site }) => {
  const banner = card(page, "Unreachable hosts");
  const wiki = page.getByRole("row", { name: /^wiki/ });
  await site.run("t1", "group", "pause", "wiki");
  await expect(async () => {
    expect((await site.json("t1", "status", "wiki")).groups[0].link.connected).toBe(false); // as if its host were lost
  }).toPass();
  await expect(button(wiki, "Resume")).toBeVisible();
  await expect(banner).toBeHidden();

  await site.kill("s1");
  await expect(banner).toContainText(/No contact with host s1.*Last contact/);
  await expect(page.getByRole("row", { name: /^billing/ })).toContainText("No contact ·");
  await expect(wiki.getByRole("link", { name: "Fail over" })).toBeVisible();
  await presentable(page);
  await page.getByRole("link", { name: "Site", exact: true }).click();
  await page.getByRole("link", { name: "Hosts", exact: true }).click();
  await expect(card(page, "Hosts").getByRole("row", { name: /^s1/ })).toContainText("No contact");
  await expect(page.getByText("Normal", { exact: true })).toBeHidden();

  await page.setViewportSize({ width: 360, height: 740 });
  await page.getByRole("link", { name: "Overview" }).click();
  const plan = banner.getByRole("link", { name: "Fail over with plan webshop" });
  await expect(banner.getByRole("heading")).toBeInViewport();
  await plan.click();
  await page.setViewportSize({ width: 1280, height: 720 });
  await expect(card(page, "Start a run")).toContainText("billing, back to");
  await presentable(page);
  await button(page, "Start unplanned run").click();
  await expect(page.getByRole("dialog")).toContainText(/billing: the last contact with s1 was at \d.*isolate it/);
  await presentable(page);

  await site.start("s1");
  await page.goto("/#/groups/wiki");
  await expect(page.getByText(/Paused by (root|local user)/)).toBeVisible();
  await expect(banner).toBeHidden();
  await site.run("t1", "group", "resume", "wiki");
});

test("without a majority no failover is offered, and nothing waits silently", async ({ page, site }) => {
  const dialog = page.getByRole("dialog");
  await page.goto("/#/groups/wiki/failover?kind=unplanned");
  await page.route(/UnplannedFailover|ListPolicies/, () => {}); // a node that hangs
  await button(page, "Start unplanned failover").click();
  await dialog.getByLabel("Disconnect the clients").check();
  await dialog.getByLabel("Type wiki to confirm").fill("wiki");
  await button(dialog, "Start unplanned failover").click();
  await expect(dialog).toContainText("The operation has not finished yet");
  const withdrawn = page.waitForEvent("requestfailed", (request) => request.url().endsWith("UnplannedFailover"));
  await button(dialog, "Stop waiting").click();
  await withdrawn;
  await expect(dialog).toContainText("You stopped waiting");

  await site.kill("t2");
  await site.kill("t3");
  await expect(dialog).toContainText("The secondary site has no quorum");
  await expect(button(dialog, "Start unplanned failover")).toBeDisabled();
  await presentable(page);
  await button(dialog, "Back").click();
  await expect(button(page, "Start unplanned failover")).toBeDisabled();
  await page.getByRole("link", { name: "Site", exact: true }).click();
  await page.getByRole("link", { name: "Policies", exact: true }).click();
  await expect(card(page, "Policies")).toContainText("while the secondary site has no quorum");
  await expect(page.getByText("Loading…")).toHaveCount(0);
  await expect(card(page, "Unreachable hosts")).toBeHidden();
  await page.unrouteAll({ behavior: "ignoreErrors" });
  await Promise.all([site.start("t2"), site.start("t3")]);
});

for (const days of [-400, 400])
  test(`a browser's clock that is off by ${days} days changes nothing`, async ({ page, site }) => {
    await page.clock.setSystemTime(Date.now() + days * 86_400_000);
    await site.signIn(page, "alice", "operator");
    expect(Math.round(((await page.evaluate(() => Date.now())) - Date.now()) / 86_400_000)).toBe(days);
    await page.getByRole("link", { name: "Plans" }).click();
    await page.getByRole("link", { name: "webshop", exact: true }).click();
    await expect(page.locator("time").first()).toHaveText(/^(just now|[\d.]+ (s|min)\b.* ago)$/);
  });

test("what people have typed stays text", async ({ page, site }) => {
  const markup = "<script>alert(1)</script><img src=x>";
  const staysText = async (landmark: "banner" | "main") => {
    await expect(page.getByRole(landmark)).toContainText(markup);
    await expect(page.getByRole(landmark).locator("script, img[src=x]")).toHaveCount(0);
  };
  await site.signIn(page, markup, "operator");
  await staysText("banner");

  await site.run("t1", "group", "pause", "mail", "--reason", markup);
  await page.goto("/#/groups/mail");
  await expect(page.getByRole("heading", { name: "mail", exact: true })).toBeVisible();
  await staysText("main");
  await site.run("t1", "group", "resume", "mail");

  const plan = `{version: 1, name: markup, description: "${markup}", stages: [{name: all, groups: [{name: mail}]}]}`;
  await site.run("t1", "plan", "put", site.file("markup.yaml", plan));
  await page.goto("/#/plans/markup");
  await expect(page.getByRole("heading", { name: "markup" })).toBeVisible();
  await staysText("main");

  await page.goto(`/#/groups/${encodeURIComponent(markup)}`);
  await expect(page.getByRole("heading", { name: markup })).toBeVisible();
  await staysText("main");
});
