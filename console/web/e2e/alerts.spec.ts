import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "./bed";
import { button, card, commandInstead, confirm, equivalent, presentable } from "./operator";

test("a channel is added, tested, edited and removed, and an incident is listed", async ({ page, site }) => {
  let [signed, status] = [0, 200];
  const received: string[] = [];
  const receiver = createServer((request, response) => {
    if (request.headers["webhook-signature"]) signed++;
    received.push(`${request.url} ${request.headers.authorization}`);
    response.writeHead(status, { Connection: "close" }).end();
  });
  await once(receiver.listen(0, "127.0.0.1").unref(), "listening");
  const url = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}/s3cret`;
  const channels = async () => (await site.json("t1", "alert", "list")).channels;
  await site.run("t1", "group", "pause", "wiki");
  await page.getByRole("link", { name: "Alerts" }).click();
  await expect(card(page, "Open incidents")).toContainText("not tracked until you add a channel");
  await button(page, "Add channel").click();
  await page.getByLabel("Name", { exact: true }).fill("on-call");
  await presentable(page);
  await page.getByLabel("Kind").selectOption("webhook");
  await page.getByLabel("URL").fill(url);
  await page.getByLabel("Bearer token").fill("s3cret-token");
  const add = await equivalent(page, "--password-file");
  expect(add).not.toContain("s3cret");
  await confirm(page, "Add channel");
  await expect(card(page, "Channels")).toContainText("whsec_");
  expect(await site.run("t1", "alert", "list")).toContain("on-call");

  await button(page, "Test").click();
  await expect(card(page, "Channels")).toContainText("delivered a test message");
  expect(signed).toBeGreaterThan(0);

  await button(page, "Edit").click();
  await expect(page.getByLabel("Hosts that get a copy")).toHaveValue(""); // It stays automatic.
  await page.getByLabel("URL").fill(`${url}2`);
  await expect(page.getByRole("dialog")).toContainText("enter the token again");
  const move = await equivalent(page, "--password-file");
  await button(page, "Save").click();
  await expect(page.getByRole("alert")).toContainText("not sent to a new URL");
  await page.getByLabel("URL").clear();
  await page.getByLabel("Hosts that get a copy").fill("all");
  await button(page, "Save").click();
  await expect(page.getByRole("alert")).toContainText("cannot be kept");
  await page.getByLabel("Hosts that get a copy").fill("none");
  await page.getByLabel("Send the weekly report").check();
  const edit = await equivalent(page, "--reports");
  await presentable(page);
  await confirm(page, "Save");
  expect(await channels()).toMatchObject([{ reports: true }]);
  site.file("url.txt", url);
  site.file("password.txt", "s3cret-token");
  for (const line of ["", add, edit, move]) {
    await site.follow("t1", line);
    await site.run("t1", "alert", "test");
    expect(await channels()).toMatchObject([{ name: "on-call", reports: line === "" || line === edit, hosts: "none" }]);
  }
  expect(new Set(received)).toEqual(new Set(["/s3cret Bearer s3cret-token"]));
  expect(JSON.stringify([await channels(), await site.run("t1", "events", "export")])).not.toContain("s3cret");

  status = 500;
  await button(page, "Test").click();
  await expect(card(page, "Channels")).toContainText("The test of on-call failed");
  await expect(card(page, "Open incidents")).toContainText("wiki");
  await presentable(page);
  await site.run("t1", "group", "resume", "wiki");

  await button(page, "Remove").click();
  await confirm(page, "Remove", "on-call");
  expect(await site.run("t1", "alert", "list")).not.toContain("on-call");
  receiver.close();
});

test("the command of a mail channel keeps what was typed", async ({ page, site }) => {
  const user = "o'neil $(exit 1) `id` \\ \u202e*";
  await page.goto("/#/alerts?form=add-channel");
  await page.getByLabel("Name", { exact: true }).fill("-mail");
  await page.getByLabel("Recipients").fill(`"O'Neil, A" <a@example.org>; b@example.org`);
  await page.getByLabel("Mail server").fill("127.0.0.1:1");
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill("s3cret");
  site.file("password.txt", "s3cret");
  await site.follow("t1", await commandInstead(page, "password.txt"));
  await button(page, "Edit").click();
  await page.getByLabel("Send only critical").check();
  await confirm(page, "Save");
  expect((await site.json("t1", "alert", "list")).channels).toMatchObject([
    {
      level: "Critical",
      settings: { user, stored: ["password"], recipients: [`"O'Neil, A" <a@example.org>`, "<b@example.org>"] },
    },
  ]);
  await button(page, "Remove").click();
  await site.follow("t1", await commandInstead(page, "remove"));
});
