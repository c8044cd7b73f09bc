// The guided tasks of `redoubt demo --console`, which runs here as an ordinary user.
import { expect, test } from "@playwright/test";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { chownSync, copyFileSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { createInterface } from "node:readline";
import { act, button, card, confirm, presentable } from "./operator";

const nobody = process.getuid?.() === 0 ? 65534 : undefined;
const programs = ["redoubt", "redoubtd"];

function start() {
  const home = mkdtempSync("/tmp/tour");
  for (const name of programs) copyFileSync(`${process.env.SITE_BIN}/${name}`, `${home}/${name}`);
  if (nobody) chownSync(home, nobody, nobody);
  const demo = spawn(`${home}/redoubt`, ["demo", "--console", "--no-browser"], {
    uid: nobody,
    gid: nobody,
    cwd: home,
    env: { PATH: "/usr/bin:/bin", HOME: home, TMPDIR: home },
    stdio: ["ignore", "pipe", "inherit"],
  });
  return { home, demo, exited: once(demo, "exit") };
}

let running: ReturnType<typeof start>;
test.afterEach(async () => {
  running.demo.kill();
  await running.exited;
  rmSync(running.home, { recursive: true });
});

test("the three tasks recover their files, even when they overlap", async ({ page, request }) => {
  test.slow();
  const { home, demo, exited } = (running = start());
  const [link] = await Promise.race([once(createInterface(demo.stdout), "line"), exited]);
  const { origin } = new URL(link);
  const dir = `${home}/${readdirSync(home).find((name) => name.startsWith("rd"))}`;
  const daemons = () => spawnSync("pgrep", ["-cf", `^${home}/redoubtd`], { encoding: "utf8" }).stdout.trim();
  const faults: Error[] = [];
  page.on("pageerror", (error) => faults.push(error));

  const guide = page.locator(".tour");
  const follow = (name: string) => guide.getByRole("link", { name }).click();
  const reached = (step: string) => expect(guide.getByRole("heading", { level: 3 })).toContainText(step);
  const choose = (name: string) => guide.getByRole("button", { name }).click();
  /** Downloads from the latest recovery point, independently of the demo's own comparison. */
  const latest = async (group: string, path: string, kind = "file") =>
    (await page.request.get(`${origin}/download/${kind}?group=${group}&path=data/${path}`)).body();
  async function changedInvoices() {
    const out = mkdtempSync(test.info().outputPath("invoices"));
    expect(
      spawnSync("tar", ["-xC", out, "--transform=s,.*/,,", "--wildcards", "*.txt"], {
        input: await latest("billing", "invoices", "archive"),
      }).status,
    ).toBe(0);
    const originals = `${dir}/billing.files/invoices`;
    return readdirSync(originals).filter(
      (name) => !readFileSync(`${originals}/${name}`).equals(readFileSync(`${out}/${name}`)),
    ).length;
  }

  await page.goto(link);
  await expect(guide.getByRole("button")).toHaveCount(3);
  await presentable(page);
  const [orders, prices] = [await latest("shop", "orders/orders.csv"), await latest("wiki", "sales/prices.csv")];
  expect(`${orders}`).toContain("1030,");

  await test.step("only the signed-in page can start a task", async () => {
    const kill = `${origin}/demo/shop/start`;
    expect((await request.post(kill)).status()).toBe(401);
    expect((await page.request.post(kill, { headers: { "Sec-Fetch-Site": "same-site" } })).status()).toBe(403);
    expect((await page.request.get(kill)).status()).toBe(404);
    expect(daemons()).toBe("5");
  });

  await test.step("every page has something to show", async () => {
    for (const [address, text] of Object.entries({
      machines: /sample data.*intranet/,
      requests: /retention of group mail from “every write/,
      alerts: /write-to-log/,
      plans: /back-office/,
      "policies/gold": /billing/,
      events: /carol/,
      reports: /billing/,
      "groups/shop/checks": /Passed/,
      "groups/mail/failover": /FailbackDone.*bob/,
      "site/hosts?form=add-host": /no other host can join/,
      "": /Three things/,
    })) {
      await page.goto(`${origin}/#/${address}`);
      await expect(page.getByRole("main")).toContainText(text);
    }
  });

  await test.step("the host is lost, and stays down during the other tasks", async () => {
    await choose("Lose the primary");
    await choose("Kill host s1");
    await expect(guide).toContainText("The disk does not respond");
    expect(daemons()).toBe("4");
    await choose("All tasks");
  });

  await test.step("ransomware", async () => {
    await choose("Recover from ransomware");
    await choose("Encrypt the invoices");
    await expect(card(page, "Suspicion 1")).toContainText("Ransomware may be encrypting");
    expect(await changedInvoices()).toBe(400);
    await expect(guide).toContainText("400 of 400 files lost or changed");
    await presentable(page);
    await expect(() => expect(readFileSync(`${dir}/alerts.log`, "utf8")).toContain("encryption")).toPass({
      timeout: 180_000,
    });
    await follow("Go to the clean point");
    await act(page, "Start unplanned failover", "billing");
    await reached("Close the incident");
    await act(page, "Commit", "billing");
    await act(page, "Mark as resolved", "billing");
    await reached("Done");
    expect(await changedInvoices()).toBe(0);
    await choose("Choose another task");
  });

  await test.step("a deleted file", async () => {
    await choose("Get a deleted file back");
    await choose("Delete prices.csv");
    await expect.poll(async () => `${await latest("wiki", "sales/prices.csv")}`).toContain("not found");
    await page.reload();
    await follow("Open the earlier point");
    const [download] = await Promise.all([
      page.waitForEvent("download"),
      page.getByRole("link", { name: "prices.csv", exact: true }).click(),
    ]);
    expect(readFileSync(await download.path())).toEqual(prices);
    await presentable(page);
    await page.getByRole("row", { name: "prices.csv" }).getByRole("button", { name: "Restore" }).click();
    await confirm(page, "Restore to s2");
    await reached("Done");
    await expect.poll(() => latest("wiki", "sales/prices.csv")).toEqual(prices);
    await choose("Choose another task");
  });

  await test.step("failover and failback", async () => {
    await choose("Lose the primary");
    await follow("Go to the failover");
    await act(page, "Start unplanned failover", "shop");
    await expect(guide).toContainText(/on t1.*1030,.*Identical/s);
    await presentable(page);
    await act(page, "Commit", "shop");
    await choose("Start host s1");
    await reached("Fail back");
    await act(page, "Replicate back", "shop");
    await expect(card(page, "Return to the primary site")).toContainText("s1 is in sync");
    await button(page, "Fail back").click();
    // The checks follow the state a moment later, and a click is lost if they move the button.
    await expect(page.getByRole("dialog")).toContainText(/unmount the disks\.\d checks passed/);
    await confirm(page, "Fail back", "shop");
    await reached("Done");
    expect(await latest("shop", "orders/orders.csv")).toEqual(orders);
    await choose("Choose another task");
    await expect(guide.getByText("Done", { exact: true })).toHaveCount(3);
  });

  await test.step("a node's own console has no tasks", async () => {
    const invite = ["--socket", `${dir}/t1/run/admin.sock`, "console", "invite", "dora", "--role", "operator"];
    await page.goto(spawnSync(`${home}/redoubt`, invite, { encoding: "utf8" }).stdout.trim());
    await expect(page.getByRole("link", { name: "wiki", exact: true })).toBeVisible();
    await expect(guide).toHaveCount(0);
    expect((await page.request.post(new URL("/demo/shop/start", page.url()).href)).status()).toBe(405);
  });

  expect(parseInt(spawnSync("du", ["-sm", dir], { encoding: "utf8" }).stdout), "MiB in use").toBeLessThan(600);
  demo.kill("SIGINT");
  expect(await exited).toEqual([0, null]);
  expect([daemons(), readdirSync(home), faults]).toEqual(["0", programs, []]);
});
