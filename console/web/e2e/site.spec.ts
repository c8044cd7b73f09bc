import { expect, test } from "./bed";
import { act, button, card, commandInstead, confirm, presentable } from "./operator";

test("the site's page follows nodes, links and policies", async ({ page, site }) => {
  await page.getByRole("link", { name: "Site", exact: true }).click();
  await expect(card(page, "Node t1")).toContainText(/Active.*free of.*Repair/);
  await page.getByRole("link", { name: "Policies", exact: true }).click();
  await expect(card(page, "Policies")).toContainText(/gold.*1 of 1 group/);
  await page.getByRole("link", { name: "Security", exact: true }).click();
  await expect(card(page, "Certificates")).toContainText(/Authorityin [\d,]+ days/);
  await presentable(page);
  await page.getByRole("link", { name: "Nodes", exact: true }).click();
  await button(card(page, "Node t2"), "Scrub now").click();
  await expect(card(page, "Node t2")).toContainText(/Repair.*Updated/);

  await page.getByRole("link", { name: "Hosts", exact: true }).click();
  await button(page, "Limit bandwidth").click();
  await page.getByLabel("Name", { exact: true }).fill("wan");
  await page.getByLabel("Bytes a second").fill("100MiB");
  await presentable(page);
  await confirm(page, "Save");
  await expect(card(page, "Link usage")).toContainText(/100MiB[1-9][\d.]* \w*B\/s of 100 MiB\/s/);
  await presentable(page);
  await button(page, "Edit limit").click();
  await page.getByLabel("Bytes a second").fill("mon-fri 08:00-18:00 200MiB, 300MiB");
  await page.getByLabel("Only hosts with").fill("site=berlin");
  await site.follow("t2", await commandInstead(page, "berlin"));
  await expect(card(page, "Link usage")).toContainText(/with site=berlin.*300MiB/);
  await act(page, "Remove limit");
  expect(await site.run("t1", "link", "list")).not.toContain("wan");
});

test("the console greets the person, and its navigation takes one row on a phone", async ({ page }) => {
  await expect(page.getByText("Hello, alice.")).toBeVisible();
  await page.setViewportSize({ width: 390, height: 844 });
  const links = page.getByRole("navigation", { name: "Console" }).getByRole("link");
  await expect(links.last()).toBeInViewport({ ratio: 1 });
  expect((await links.last().boundingBox())?.y).toBe((await links.first().boundingBox())?.y);
});
