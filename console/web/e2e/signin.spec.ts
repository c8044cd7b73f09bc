import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { createInterface } from "node:readline";
import { accessible, expect, test } from "./bed";
import { button, card, confirm } from "./operator";

test("a link signs in once, and signing out ends the session", async ({ page, context, site }) => {
  const link = await site.invite("bob", "viewer");
  await page.goto(link);
  await expect(page.getByRole("banner")).toContainText("bob");
  expect(page.url()).not.toContain("signin");
  expect(await page.evaluate(() => document.cookie)).toBe("");

  const cookies = await context.cookies();
  await page.getByRole("button", { name: "Sign out" }).click();
  await expect(page.getByRole("heading", { name: "Sign in" })).toBeVisible();
  await context.addCookies(cookies);
  await page.reload();
  await expect(page.getByRole("heading", { name: "Sign in" })).toBeVisible();

  await page.goto(link);
  await expect(page.getByRole("alert")).toContainText("already been used");
  await accessible(page);
});

test("sessions and links are listed and ended", async ({ page, site }) => {
  const link = await site.invite("Ann@Example.org", "keeper");
  await page.goto("/#/site/security");
  await expect(card(page, "Sessions")).toContainText("alice");
  const row = card(page, "Sessions").getByRole("row", { name: "ann@example.org" });
  await expect(row).toContainText("Unused link");
  await accessible(page);
  await button(row, "Cancel link").click();
  await confirm(page, "Cancel link");
  await expect(row).toBeHidden();
  await page.goto(link);
  await expect(page.getByRole("banner")).toContainText("alice");
});

test("a tab does not act as someone who has signed in in another tab", async ({ page, context, site }) => {
  await site.invite("dora", "viewer");
  await page.goto("/#/site/security");
  const row = card(page, "Sessions").getByRole("row", { name: "dora" });
  await button(row, "Cancel link").click();
  const other = await context.newPage();
  await page.route("**/session", (route) => route.abort()); // The tab does not learn of the change.
  await site.signIn(other, "eve", "operator");
  await button(page.getByRole("dialog"), "Cancel link").click();
  await expect(page.getByRole("dialog")).toContainText("eve has signed in in another tab");
  expect(await site.run("t1", "host", "list", "--sessions")).toContain("dora");
  await page.unrouteAll();
  await expect(page.getByRole("banner")).toContainText("eve");
});

test("a page at another port cannot act with the session", async ({ context, page, baseURL }) => {
  const other = createServer((_, response) => response.end("another site")).listen(0, "127.0.0.1");
  await once(other, "listening");
  const tab = await context.newPage();
  try {
    await tab.goto(`http://127.0.0.1:${(other.address() as AddressInfo).port}/`);
    await tab.evaluate((url) => location.assign(url), `${baseURL}/session`);
    await expect(tab.getByText("came from another website")).toBeVisible();
  } finally {
    other.close();
  }
  await expect(page.getByRole("banner")).toContainText("alice");
});

test("redoubt console acts with the operator's certificate", async ({ context, site }) => {
  const identity = `${site.dir}/carol`;
  await site.run(
    "t2",
    "ca",
    "issue",
    "--ca",
    `${site.dir}/ca`,
    "--role",
    "operator",
    "--name",
    "carol",
    "--out",
    identity,
  );
  const server = /^advertise: "(.*)"/m.exec(readFileSync(`${site.dir}/t2/redoubtd.yaml`, "utf8"))![1]!;
  const local = spawn(site.command, ["console", "--no-browser", "--server", server, "--identity", identity], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const exit = once(local, "exit");
  try {
    const [link] = await once(createInterface(local.stdout), "line");
    const page = await context.newPage();
    await page.goto(link);
    await expect(page.getByRole("banner")).toContainText("carol");
    const pin = await page.request.post(new URL("/redoubt.admin.v1.AdminService/PinPoint", link).href, {
      data: { group: "wiki", name: "by-certificate" },
    });
    await expect(pin).toBeOK();
    expect(await site.run("t2", "--json", "retention", "show", "wiki")).toContain("operator/carol");
  } finally {
    local.kill("SIGINT");
  }
  expect(await exit).toEqual([0, null]);
});
