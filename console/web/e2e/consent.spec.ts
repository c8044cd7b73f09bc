// The dialogs show the daemon's consequences, and accept nothing else.
import type { Page } from "@playwright/test";
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import type { Socket } from "node:net";
import { expect, test } from "./bed";
import { act, button, card, confirm, presentable } from "./operator";
import type { Site } from "./site";

const writer = async (site: Site, group: string) => (await site.json("t1", "status", group)).groups[0].writer;

/** Collects what the page's calls of a method accept. */
function accepted(page: Page, method: string): string[] {
  const headers: string[] = [];
  page.on("request", (request) => {
    if (request.url().endsWith(`/${method}`)) headers.push(request.headers()["redoubt-accept"] ?? "");
  });
  return headers;
}

test("Change point and Cancel failover name the mount that they would cut off", async ({ page, site }) => {
  test.skip(process.getuid?.() !== 0 || !existsSync("/dev/fuse"), "the node must mount the disk");
  const sh = (script: string) => execFileSync("bash", ["-ec", script], { cwd: site.dir, stdio: "ignore" });
  await site.protect("mounted");
  await site.run("t1", "failover", "planned", "mounted");
  const { exports } = await site.json("t1", "export", "list", "mounted");
  sh(`mkdir mounted.fuse mounted.mount; nbdfuse mounted.fuse '${exports[0].disks[0].uri}' &
    until [ -e mounted.fuse/nbd ]; do kill -0 $!; sleep .1; done; mount mounted.fuse/nbd mounted.mount`);
  try {
    const [dialog, headers] = [page.getByRole("dialog"), accepted(page, "CancelFailover")];
    await page.goto("/#/groups/mounted/failover");
    for (const label of ["Change point", "Cancel failover"]) {
      await button(page, label).click();
      await expect(dialog).toContainText(/Cuts off clients:.*mounted\.mount/);
      await dialog.getByLabel("Type mounted to confirm").fill("mounted");
      await button(dialog, label).click();
      await expect(dialog.getByLabel("Disconnect the clients")).toBeFocused();
      await presentable(page);
      await button(dialog, "Back").click();
    }

    await button(page, "Cancel failover").click();
    await dialog.getByLabel("Disconnect the clients").check();
    await confirm(page, "Cancel failover", "mounted");
    await expect.poll(() => writer(site, "mounted")).toBe("source/s1");
    expect(headers).toEqual([expect.stringMatching(/^(\w+-[\da-f]+(, |$))+$/)]);
  } finally {
    sh("umount -l mounted.mount mounted.fuse || true");
  }
});

test("a rollback that has stopped is shown after a reload, and can be finished", async ({ page, site }) => {
  await site.protect("stuck");
  await site.write("stuck", 5);
  const status = async () => (await site.json("t1", "status", "stuck")).groups[0];
  const point = `1:${(await status()).committed.lsn - 2}`;
  await page.goto(`/#/groups/stuck/undo?at=${point}`);
  await button(page, "Roll back").click();
  await expect(page.getByRole("dialog")).toContainText(`with recovery point ${point}`);
  await button(page.getByRole("dialog"), "Back").click();

  // A rollback never cuts off a client, so one on the node stops it before the failback. It may finish before the
  // client has connected, and is then repeated.
  let client: Socket | undefined;
  await expect(async () => {
    client?.destroy();
    let ended = false;
    const succeeded = site
      .run("t1", "rollback", "stuck", "--at", point)
      .then(
        () => true,
        () => false,
      )
      .finally(() => (ended = true));
    for (client = undefined; !client && !ended;) client = await site.attach("t1", "stuck").catch(() => undefined);
    expect(await succeeded).toBe(false);
    expect((await status()).rollback?.point).toBe(point);
  }).toPass({ timeout: 200_000 });

  await page.goto("/#/groups/stuck/undo");
  await page.reload();
  const banner = card(page, "Unfinished rollback");
  await expect(banner).toContainText(`The rollback to recovery point ${point} has not finished`);
  await expect(card(page, "Roll back")).toContainText(`(recovery point ${point})`);
  await presentable(page);
  await page.getByRole("link", { name: "Overview" }).click();
  await page
    .getByRole("row", { name: /^stuck/ })
    .getByRole("link", { name: "Finish rollback" })
    .click();

  client?.destroy();
  await act(page, "Finish rollback", "stuck");
  await expect(page.getByText(`Rolled back to recovery point ${point}`)).toBeVisible();
  await expect(banner).toBeHidden();
  expect(await writer(site, "stuck")).toBe("source/s1");
});

test("a client that connects after the preview is not cut off without a question", async ({ page, site }) => {
  await site.protect("late");
  await site.run("t1", "failover", "planned", "late");
  await page.goto("/#/groups/late/failover");
  const [dialog, question] = [page.getByRole("dialog"), page.getByRole("alertdialog")];
  await button(page, "Cancel failover").click();
  await dialog.getByLabel("Type late to confirm").fill("late");
  await expect(button(dialog, "Cancel failover")).toBeEnabled();
  await expect(dialog).not.toContainText("Cuts off clients");

  const client = await site.attach("t1", "late");
  await button(dialog, "Cancel failover").click();
  await expect(question).toContainText(/cancel the failover of late.*Cuts off clients:/);
  await presentable(page);
  await button(question, "Back").click();
  await expect(dialog.getByRole("alert")).toContainText("you did not accept");
  await expect(dialog).toContainText("Cuts off clients");
  expect(await writer(site, "late")).toBe("target/t1");

  await button(dialog, "Back").click();
  client.destroy();
  await expect
    .poll(async () => (await site.json("t1", "export", "list", "late")).exports[0].disks[0].clients)
    .toBeFalsy();
  await button(page, "Cancel failover").click();
  await dialog.getByLabel("Type late to confirm").fill("late");
  await expect(button(dialog, "Cancel failover")).toBeEnabled();
  const second = await site.attach("t1", "late");
  await button(dialog, "Cancel failover").click();
  await button(question, "Accept and continue").click();
  await expect.poll(() => writer(site, "late")).toBe("source/s1");
  await expect(card(page, "Start a failover")).toBeVisible();
  second.destroy();
});
