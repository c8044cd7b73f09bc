import { accessible, expect, test } from "./bed";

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
