import { expect, test } from "./bed";
import { card, presentable } from "./operator";

test("the weekly report has the groups of the command's report, and prints without controls", async ({
  page,
  site,
}) => {
  await expect.poll(async () => (await site.json("t1", "report")).groups?.length).toBeGreaterThan(3);
  const { groups } = await site.json("t1", "report");
  await page.getByRole("link", { name: "Reports" }).click();
  for (const { name } of groups) await expect(card(page, "Protection and RPO")).toContainText(name);
  await expect(card(page, "Replication lag").getByRole("img", { name: /^Worst lag, by/ })).toContainText(
    /\d (m?s|min)/,
  );
  const capacity = card(page, "Capacity");
  await expect(
    capacity
      .getByRole("img", { name: /^Space in use, by/ })
      .locator("rect")
      .last(),
  ).toBeVisible();
  await capacity.getByText("Show as a table").click();
  await expect(capacity.getByRole("cell").last()).toHaveText(/^[1-9][\d.]* [KMG]iB$/);
  await presentable(page);
  await page.emulateMedia({ media: "print" });
  await expect(page.getByRole("button")).toHaveCount(0);
  await expect(page.getByLabel("Period")).toBeHidden();
});

test("a group shows the RPO target of its policy", async ({ page, site }) => {
  await site.run(
    "t1",
    "policy",
    "put",
    site.file("fast.yaml", "{name: fast, match: {groups: {service: mail}}, rpo: 150s}"),
  );
  await expect(page.getByRole("row", { name: /^mail/ })).toContainText("target 150 s");
  await site.run("t1", "policy", "delete", "fast");
});
