import { create, toBinary } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { Page } from "@playwright/test";
import { readFileSync } from "node:fs";
import { GetTimelineResponseSchema, ResolvePointResponseSchema } from "../src/gen/admin/v1/timeline_pb";
import { expect, test } from "./bed";
import { button, card, confirm, presentable } from "./operator";

const chosen = (page: Page) => page.getByText("The disks as of").first();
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
  await expect(chosen(page)).toContainText(`(recovery point ${at})`);
  await expect(page.getByText("It excludes 3 later writes")).toBeVisible();
  await button(page, "Second").click();
  await expect(page.getByText(/recovery points? in 1 s from/)).toBeVisible();
  await expect(page.getByTitle(at, { exact: true })).toBeVisible();

  await button(page, "Hour").click();
  await expect(page.getByText("in 60 min from")).toBeVisible();
  await page.getByRole("slider").press("ArrowLeft");
  await expect(chosen(page)).toContainText(`(recovery point 1:${mark.position.lsn - 1})`);
  await page.getByRole("slider").hover();
  await page.mouse.wheel(0, -400);
  await expect(page.getByText("in 30 min from")).toBeVisible();
  await goTo(page, "2001-01-01 14:03:07");
  await expect(page.getByRole("alert")).toContainText("before the oldest recovery point");
  await goTo(page, "yesterday");
  await expect(page).toHaveURL(/T23%3A59%3A59.999999999Z/);
  await goTo(page, "today");
  await expect(page).not.toHaveURL(/at=/);
  await goTo(page, "00:00");
  await expect(page).toHaveURL(/at=[\d-]+T00%3A00%3A00/);
  await goTo(page, `1:${mark.position.lsn - 1}`);
  await expect(chosen(page)).toContainText(`(recovery point 1:${mark.position.lsn - 1})`);
  await goTo(page, "sound");
  await expect(chosen(page)).toContainText(`(recovery point ${at})`);

  await button(page, "Pin").click();
  await page.getByLabel("Name", { exact: true }).fill("before the upgrade");
  await expect(page.getByRole("dialog").locator("input:invalid")).toBeVisible();
  await page.getByLabel("Name", { exact: true }).fill("evidence");
  await confirm(page, "Pin");
  await expect(event(page, "evidence")).toContainText("alice");
  await button(page, "Hold").click();
  await page.getByRole("dialog").getByLabel("Name", { exact: true }).fill("lawsuit");
  await page.getByLabel("Keep until").fill("for ever");
  await expect(page.getByRole("dialog").locator("input:invalid")).toHaveAccessibleDescription(/Write a time such as/);
  await page.getByLabel("Keep until").fill(`${new Date().getFullYear() + 1}-06-30`);
  await confirm(page, "Hold", "past");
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
  await event(page, "saved separately").getByRole("button").click();
  await expect(page.getByText("This point has writes that were later rolled back")).toBeVisible();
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
    expect((await chosen(page).innerText()).split("recovery point ")[1]).toBe(`${point})`);
  }).toPass();
  for (const title of ["before-upgrade", "Check passed", "Hold audit"])
    await expect(page.getByTitle(title).first()).toBeVisible();
  await presentable(page);
  await page.setViewportSize({ width: 360, height: 740 });
  await expect(page.locator(".timeline").getByText("Bookmarks")).toBeVisible();
});

// Only a virtual machine's host makes such a span, so it is appended to the site's answers.
test("points that the guest may never have had are marked", async ({ page }) => {
  const append = (method: string, fields: Uint8Array) =>
    page.route(`**/${method}`, async (route) => {
      const body = Buffer.concat([await (await route.fetch()).body(), fields]);
      await route.fulfill({ body, contentType: "application/proto" });
    });
  const events = [{ kind: "overlay", point: "1:9", time: timestampFromMs(Date.now() - 5000) }];
  const warning = "this point may be inconsistent";
  await append("GetTimeline", toBinary(GetTimelineResponseSchema, create(GetTimelineResponseSchema, { events })));
  await append(
    "ResolvePoint",
    toBinary(ResolvePointResponseSchema, create(ResolvePointResponseSchema, { warnings: [warning] })),
  );
  await page.goto("/#/groups/mail");
  await expect(page.getByRole("slider")).toContainText("May be inconsistent");
  await expect(event(page, "May be inconsistent")).toContainText("external snapshot");
  await expect(card(page, "Recovery point")).toContainText(warning);
  await presentable(page);
  await page.getByRole("link", { name: "Failover", exact: true }).click();
  await expect(card(page, "Start a failover")).toContainText(warning);
  await page.unrouteAll({ behavior: "ignoreErrors" });
});

test("only the point that was chosen is acted on, also at a slow node and on the other tabs", async ({
  page,
  site,
}) => {
  const { point } = await site.json("t1", "files", "ls", "shop", "--at", "bookmark:before-upgrade");
  await page.goto("/#/groups/shop");
  await goTo(page, "2026-02-30 14:03:07");
  await expect(page.getByRole("alert")).toContainText("2026-02-30");
  await button(page, "Newest").click();
  await expect(button(page, "Fail over to this point")).toBeEnabled();

  let answer!: () => void;
  const delay = new Promise<void>((resolve) => (answer = resolve));
  await page.route("**/ResolvePoint", (request) => delay.then(() => request.fallback()));
  await goTo(page, "bookmark:before-upgrade");
  await expect(button(page, "Fail over to this point")).toBeDisabled();
  await expect(page.getByText("Download data")).not.toHaveAttribute("href");
  answer();
  await expect(button(page, "Fail over to this point")).toBeEnabled();

  await page.getByRole("link", { name: "Files", exact: true }).click();
  await expect(card(page, "Files").getByRole("link", { name: point, exact: true })).toBeVisible();
  await page.getByRole("link", { name: "Failover", exact: true }).click();
  await expect(card(page, "Start a failover")).toContainText(`(recovery point ${point})`);
  await expect(button(page, "Start test failover")).toBeEnabled();
  await page.unrouteAll({ behavior: "ignoreErrors" });
});
