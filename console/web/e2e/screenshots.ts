// The pictures of the manual: `make screenshots`.
import { expect, test } from "./bed";

test("screenshots", async ({ page, site }) => {
  async function shoot(name: string, sign: string, height: number): Promise<void> {
    await page.setViewportSize({ width: 1280, height });
    await expect(page.getByRole("main")).toContainText(sign);
    await page.waitForTimeout(1500);
    await page.screenshot({ path: `../../docs/images/console-${name}.png` });
  }

  await site.run("t1", "request", "cancel", "--all");

  await page.setViewportSize({ width: 1280, height: 1600 });
  const checklist = page.getByRole("region", { name: "Checklist" });
  await expect(checklist).toContainText("Dismiss");
  await checklist.screenshot({ path: "../../docs/images/console-checklist.png" });

  // A past to look at.
  for (const bookmark of ["price-import", "release-4.2"]) {
    await page.waitForTimeout(40_000);
    await site.run("s1", "bookmark", "shop", bookmark);
    await page.waitForTimeout(20_000);
    await site.run("t1", "check", "run", "shop", "--script", "e2fsck");
  }
  await site.run("t1", "group", "pause", "wiki", "--reason", "storage maintenance");
  await page.waitForTimeout(12_000);
  await shoot("overview", "Paused", 790);
  await site.run("t1", "group", "resume", "wiki");

  await page.goto("/#/groups/shop?at=bookmark:release-4.2");
  await shoot("timeline", "(recovery point", 940);
  await page.goto("/#/groups/shop/failover?at=bookmark:release-4.2");
  await shoot("failover", "(recovery point", 920);

  await page.emulateMedia({ colorScheme: "dark" });
  await page.goto("/#/site");
  await shoot("site", "Node t3", 680);

  await page.emulateMedia({ colorScheme: "light" });
  const plan = `version: 1
name: back-office
stages:
  - {name: accounts, groups: [{name: billing}]}
  - {name: staff, groups: [{name: mail}, {name: wiki}], post: [{name: ask, confirm: "Can the staff read their mail?"}]}
`;
  await site.run("t1", "plan", "put", site.file("plan.yaml", plan));
  const start = { name: "back-office", kind: "test" };
  await expect(await page.request.post("/redoubt.admin.v1.AdminService/StartPlan", { data: start })).toBeOK();
  await page.goto("/#/runs/back-office/2");
  await expect(page.getByRole("button", { name: "Confirm", exact: true })).toBeVisible();
  await shoot("plan", "Can the staff read their mail?", 920);
});
