// A site whose host s1 ships through relay1.
import { expect, test } from "./bed";
import { card, presentable } from "./operator";

test("the way is drawn through the relay, and past it when it has died", async ({ page, site }) => {
  await page.goto("/#/site/hosts");
  await expect(card(page, "Relays").getByRole("row", { name: "relay1" })).toContainText(/1 host.*lag .*B\/s/);

  await page.goto("/#/groups/shop");
  const way = card(page, "Replication path").getByRole("listitem");
  await expect(way).toHaveText([/s1/, /lag .*B\/s/, /relay1/, /lag .*B\/s/, /t\d/]);
  await presentable(page);

  await site.kill("relay1");
  await expect(way).toHaveText([/s1/, /without a relay/, /t\d/]);
  await expect(page.getByText("Relay relay1 cannot be used")).toBeVisible();
});
