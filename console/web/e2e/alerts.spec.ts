import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "./bed";
import { button, card, confirm, presentable } from "./operator";

test("a channel is added, tested and removed, and an incident is listed", async ({ page, site }) => {
  let [signed, status] = [0, 200];
  const receiver = createServer((request, response) => {
    if (request.headers["webhook-signature"]) signed++;
    response.writeHead(status, { Connection: "close" }).end();
  });
  await once(receiver.listen(0, "127.0.0.1").unref(), "listening");
  await site.run("t1", "group", "pause", "wiki");
  await page.getByRole("link", { name: "Alerts" }).click();
  await expect(card(page, "Open incidents")).toContainText("not tracked until you add a channel");
  await button(page, "Add channel").click();
  await page.getByLabel("Name", { exact: true }).fill("on-call");
  await presentable(page);
  await page.getByLabel("Kind").selectOption("webhook");
  await page.getByLabel("URL").fill(`http://127.0.0.1:${(receiver.address() as AddressInfo).port}/hook`);
  await confirm(page, "Add channel");
  await expect(card(page, "Channels")).toContainText("whsec_");
  expect(await site.run("t1", "alert", "list")).toContain("on-call");

  await button(page, "Test").click();
  await expect(card(page, "Channels")).toContainText("delivered a test message");
  expect(signed).toBeGreaterThan(0);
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
