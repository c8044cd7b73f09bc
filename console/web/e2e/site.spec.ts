import { expect, test } from "./bed";
import { button, card, presentable } from "./operator";

test("the site's page follows nodes, links and policies", async ({ page, site }) => {
  await page.getByRole("link", { name: "Site", exact: true }).click();
  await expect(card(page, "Node t1")).toContainText(/Active.*free of.*Repair/);
  await expect(card(page, "Policies")).toContainText(/gold.*1 of 1 group/);
  await expect(card(page, "Certificates")).toContainText(/Authorityin [\d,]+ days/);
  await button(card(page, "Node t2"), "Scrub now").click();
  await expect(card(page, "Node t2")).toContainText(/Repair.*Updated/);

  await site.run("t2", "link", "set", "wan", "100MiB");
  await expect(card(page, "Link usage")).toContainText(/100MiB[1-9][\d.]* \w*B\/s of 100 MiB\/s/);
  await presentable(page);
  await site.run("t2", "link", "delete", "wan");
});
