import type { Page } from "@playwright/test";
import { readFileSync } from "node:fs";
import { accessible, expect, test } from "./bed";

const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });
const confirm = (page: Page, name: string) => page.getByRole("dialog").getByRole("button", { name }).click();
const chosen = (page: Page) => page.getByText("The state of").first();
const event = (page: Page, text: string) => page.getByRole("row").filter({ hasText: text });

async function goTo(page: Page, at: string) {
  await page.getByLabel("Time, position").fill(at);
  await button(page, "Go").click();
}

test("zoom to a second, step through single writes, and use one", async ({ page, site }) => {
  await site.protect("past");
  await page.goto("/#/groups/past");
  await expect(page.getByRole("slider")).toBeVisible();
  await site.write("past", 5);
  const mark = await site.json("s1", "bookmark", "past", "sound");
  await site.write("past", 3);
  const at = `1:${mark.position.lsn}`;

  await event(page, "sound").getByRole("button").click(); // it came without a reload
  await expect(chosen(page)).toContainText(`last write ${at}`);
  await expect(page.getByText("It lacks 3 later writes")).toBeVisible();
  await button(page, "Second").click();
  await expect(page.getByText(/recovery points? in 1 s from/)).toBeVisible();
  await expect(page.getByTitle(at, { exact: true })).toBeVisible();

  await button(page, "Hour").click();
  await expect(page.getByText("in 60 min from")).toBeVisible();
  await page.getByRole("slider").press("ArrowLeft");
  await expect(chosen(page)).toContainText(`last write 1:${mark.position.lsn - 1}`);
  await page.getByRole("slider").hover();
  await page.mouse.wheel(0, -400);
  await expect(page.getByText("in 30 min from")).toBeVisible();
  await goTo(page, "2001-01-01 14:03:07");
  await expect(page.getByRole("alert")).toContainText("before the first write that is kept");
  await goTo(page, "bookmark:sound");
  await expect(chosen(page)).toContainText(`last write ${at}`);

  await button(page, "Pin").click();
  await page.getByLabel("Name", { exact: true }).fill("evidence");
  await confirm(page, "Pin");
  await expect(event(page, "evidence")).toContainText("alice");
  await expect(page.getByRole("dialog")).toBeHidden();
  await button(page, "Hold").click();
  await page.getByRole("dialog").getByLabel("Name", { exact: true }).fill("lawsuit");
  await page.getByLabel("Last day").fill(`${new Date().getFullYear() + 1}-06-30`);
  await page.getByLabel("to confirm").fill("past");
  await confirm(page, "Hold");
  await expect(event(page, "lawsuit")).toContainText("-06-30 23:59:59");
  const { pins } = await site.json<{ pins: { position: unknown }[] }>("t1", "retention", "show", "past");
  expect(pins.map((pin) => pin.position)).toEqual([mark.position, mark.position]);

  const [download] = await Promise.all([page.waitForEvent("download"), page.getByText("Download data").click()]);
  await site.run("t1", "export", "--to", `${site.dir}/past-export.img`, "past/data", "--at", at);
  expect(readFileSync(await download.path()).equals(readFileSync(`${site.dir}/past-export.img`))).toBe(true);

  await button(page, "Open as a test").click();
  await confirm(page, "Open as a test");
  await expect(button(page, "End test")).toBeVisible();
  expect((await site.json("t1", "export", "list", "past")).exports[0].position).toEqual(mark.position);
  await site.run("t1", "failover", "cleanup", "past");

  await page.goto("/#/groups/past");
  await site.run("t1", "failover", "unplanned", "past", "--at", at);
  await expect(event(page, "Unplanned failover")).toContainText(at);
  await event(page, "left behind").getByRole("button").click();
  await expect(page.getByText("On a branch")).toBeVisible();
  await site.run("t1", "failover", "cancel", "past");
  await expect(event(page, "Failover cancelled")).toBeVisible();
});

test("a click means the point that the command finds for that time", async ({ page, site }) => {
  await page.goto("/#/groups/shop");
  await page.getByRole("slider").click();
  await expect(page).toHaveURL(/at=/);
  const at = decodeURIComponent(page.url().split("at=")[1] ?? "");
  await expect(async () => {
    const { point } = await site.json("t1", "files", "ls", "shop", "--at", at);
    expect((await chosen(page).innerText()).split("last write ")[1]).toBe(point);
  }).toPass();
  for (const title of ["before-upgrade", "Check passed", "Hold audit"])
    await expect(page.getByTitle(title).first()).toBeVisible();
  await accessible(page);
  await page.setViewportSize({ width: 360, height: 740 });
  await page.emulateMedia({ colorScheme: "dark" });
  await accessible(page);
  expect(await page.evaluate("document.documentElement.scrollWidth")).toBeLessThanOrEqual(360);
});
