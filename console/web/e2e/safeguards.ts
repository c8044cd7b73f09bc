// Locks, the archive, suspicions and approvals. The tests share one site, and each builds on those before it.
import type { Page } from "@playwright/test";
import { accessible, expect, test } from "./bed";
import { act, button, card, confirm, equivalent, keepOnlyOneSecond, presentable } from "./operator";

test.describe.configure({ mode: "serial" });

const call = (page: Page, method: string, data: object) =>
  page.request.post(`/redoubt.admin.v1.AdminService/${method}`, { data });

let archived = "";

test("the site's page shows encryption and the archive", async ({ page, site }) => {
  // Detection looks at this disk in the meantime, for a later test.
  const ledger = site.file("ledger.img", "invoice 4711 is due on Monday.\r\n".repeat(1 << 20));
  await site.run(
    "s1",
    "group",
    "create",
    "ledger",
    `data=${ledger}`,
    "--set=journal.max=256MiB",
    "--set=journal.segment=4MiB",
  );

  await page.goto("/#/site/archive");
  const { SITE_BUCKET = "", AWS_ACCESS_KEY_ID = "", AWS_SECRET_ACCESS_KEY = "" } = process.env;
  await button(page, "Set up archive").click();
  await page.getByLabel("Bucket", { exact: true }).fill(SITE_BUCKET);
  await page.getByLabel("Access key").fill(AWS_ACCESS_KEY_ID);
  await page.getByLabel("Secret key").fill(AWS_SECRET_ACCESS_KEY);
  const setUp = await equivalent(page, "s3.ini");
  await presentable(page);
  await confirm(page, "Save");
  await act(page, "Remove archive", "archive");
  await expect(card(page, "Archive")).toContainText("There is no archive");
  site.file("s3.ini", `aws_access_key_id=${AWS_ACCESS_KEY_ID}\naws_secret_access_key=${AWS_SECRET_ACCESS_KEY}`);
  await site.follow("t1", setUp);

  await page.reload();
  await button(page, "Change archive").click();
  await page.getByLabel("Bucket", { exact: true }).fill(`${SITE_BUCKET}/other`);
  await button(page, "Save").click();
  await expect(page.getByRole("alert")).toContainText("credentials cannot be kept");
  await page.getByLabel("Bucket", { exact: true }).fill(SITE_BUCKET);
  await page.getByText("More settings").click();
  await page.getByLabel("Rate of each node").fill("20.5");
  const change = await equivalent(page, "--rate 21495808");
  await page.getByLabel("Longest lock").fill("100d");
  await confirm(page, "Save");
  await expect(card(page, "Archive")).toContainText("100 d");
  await site.follow("t1", change);
  await site.run("t1", "archive", "now", "wiki", "--keep", "2d", "--wait");
  archived = (await site.json("t1", "archive", "status", "wiki")).points[0].point;
  await page.reload();
  await expect(card(page, "Archive")).toContainText(/vault.*wikiNone1.*OK/);
  await page.getByRole("link", { name: "Security", exact: true }).click();
  await expect(card(page, "Encryption")).toContainText(/New dataEncrypted.*Never.*t3.*redoubt key verify/);
  await accessible(page);
});

test("a lock is set after a preview of its cost, extended and withdrawn", async ({ page, site }) => {
  const lock = async () => (await site.json("t1", "retention", "show", "shop")).lock;
  await page.goto("/#/groups/shop/retention");
  await button(page, "Lock retention").click();
  await page.getByLabel("Period").fill("14d");
  await button(page, "Preview").click();
  await expect(page.getByRole("dialog")).toContainText(/withdrawn for another 3 days.*the group takes/);
  expect(await lock()).toBeFalsy();
  await accessible(page);
  await confirm(page, "Lock retention", "shop");
  expect((await lock()).by).toBe("operator/alice");
  await expect(card(page, "Retention lock")).toContainText(/14 d.*Grace period/);

  await button(page, "Extend lock").click();
  await page.getByLabel("Period").fill("900d");
  await button(page, "Preview").click();
  await expect(page.getByRole("alert")).toContainText("90d");
  await page.getByLabel("Period").fill("20d");
  await button(page, "Preview").click();
  await site.follow("t1", await equivalent(page, "20d"));
  await confirm(page, "Extend lock", "shop");
  await expect(card(page, "Retention lock")).toContainText("20 d");
  await act(page, "Withdraw lock", "shop");
  expect(await lock()).toBeFalsy();

  await page.goto("/#/policies");
  await page.getByLabel("Host labels").clear();
  await page.getByText("Ransomware protection").click();
  await page.getByRole("textbox", { name: "Lock recovery points for" }).fill("7");
  await expect(card(page, "Definition")).toContainText(/would be locked for 7d.*the group takes/);
  expect(await lock()).toBeFalsy();
});

test("a suspicion has a banner, and its clean point is chosen for a failover", async ({ page, site }) => {
  const list = () => site.json("t1", "suspicion", "list", "ledger");
  await expect.poll(async () => (await list()).detection.examined_point, { timeout: 120_000 }).toBeTruthy();
  await site.encrypt("ledger", 32);
  await page.goto("/#/groups/ledger");
  const banner = card(page, "Suspicion 1");
  await expect(banner).toContainText("It is pinned until");
  const clean = (await list()).suspicions[0].clean_point;
  const warning = page.getByText("contains writes that look like mass encryption");
  await expect(warning).toBeVisible();
  await expect(card(page, "Events in this range")).toContainText("Suspected encryption");
  await accessible(page);
  await button(page, "Last clean point").click();
  await expect(card(page, "Recovery point")).toContainText(`(recovery point ${clean})`);
  await expect(warning).toBeHidden();

  await page.goto("/#/groups/ledger/failover?kind=unplanned");
  await expect(warning).toBeVisible();
  const begin = card(page, "Start a failover");
  await expect(begin).toContainText("ransomware may be running there, so isolate the host");
  await expect(begin).not.toContainText(/loses no|no writes are lost/i);
  expect(await site.run("t1", "failover", "planned", "ledger", "--dry-run")).toContain("keeps everything that it has");
  expect(await site.run("t1", "failover", "unplanned", "ledger", "--dry-run")).not.toContain("failover planned");
  await button(page, "Start unplanned failover").click();
  await confirm(page, "Start unplanned failover", "ledger");
  await button(page, "Change point").click();
  const dialog = page.getByRole("dialog");
  await expect(dialog.locator(warning)).toBeVisible();
  await dialog.getByLabel("Recovery point").selectOption("Last clean point (estimate)");
  await confirm(page, "Change point", "ledger");
  await expect(card(page, "Check the disks, then decide")).toContainText(`Recovery point${clean}`);
  await expect(banner).toContainText("left the suspicious writes behind");
  await expect(warning).toBeHidden();
  await act(page, "Mark as resolved", "ledger");
  await expect(banner).toBeHidden();
  expect((await list()).suspicions[0]).toMatchObject({ state: "resolved", closed_by: "operator/alice" });
});

test("the timeline has an archived point that the site no longer has", async ({ page, site }) => {
  await site.run("t1", "group", "unprotect", "wiki", "--delete-points", "--yes");
  await page.goto("/#/groups/wiki");
  await button(page.getByRole("row", { name: /Archived.*locked until/ }), archived).click();
  await expect(card(page, "Recovery point")).toContainText(`redoubt archive restore wiki --at ${archived}`);
  await accessible(page);
});

test("a deletion waits and is undone, and a second person approves", async ({ page, site }) => {
  const retention = () => site.json("t1", "retention", "show", "mail");
  const notice = card(page, "Your request");
  const pending = card(page, "Pending requests");
  const [bob, carol, vera] = [
    await site.invite("bob", "operator"),
    await site.invite("carol", "keeper"),
    await site.invite("vera", "viewer"),
  ];
  const alice = await site.invite("alice", "operator");
  const bobAgain = await site.invite("bob", "operator");
  async function become(link: string) {
    await page.goto("about:blank");
    await page.goto(link);
    await page.getByRole("link", { name: /^Requests/ }).click();
  }

  await site.run("t1", "retention", "lock", "mail", "1d");
  await site.run("t1", "safeguards", "set", "--delay", "7d");
  const before = (await retention()).policy;
  await page.goto("/#/groups/mail/retention");
  await button(page, "Change retention").click();
  await keepOnlyOneSecond(page);
  await button(page, "Preview").click();
  await expect(page.getByRole("dialog")).toContainText("waits for 7 d");
  await confirm(page, "Change retention", "mail");
  await expect(notice).toContainText(
    /Not done yet: shorten the retention of group mail from “every write for.*Runs at/,
  );
  expect((await retention()).policy).toBe(before);
  await page.getByRole("link", { name: "Requests Pending" }).click();
  await button(pending, "Cancel request").click();
  await page.getByLabel("Reason").fill("<b>typo</b>");
  await confirm(page, "Cancel request");
  await expect(card(page, "Earlier requests")).toContainText("cancelled by alice: <b>typo</b>");
  await expect(notice).toContainText("Your request has ended");

  await expect(await call(page, "SetSafeguards", { approvers: ["alice", "bob", "keeper/carol"] })).toBeOK();
  await become(bob);
  await act(page, "Approve");
  await expect(card(page, "Safeguards")).toContainText("keeper/carol, operator/alice, operator/bob");

  await become(alice);
  await page.goto("/#/groups/mail/retention");
  await act(page, "Withdraw lock", "mail");
  await expect(notice).toContainText(/Not done yet: withdraw.*Needs 1 approval from: keeper\/carol, operator\/bob/);
  await accessible(page);
  await notice.getByRole("link").click();
  await expect(button(pending, "Cancel request")).toBeVisible();
  await expect(button(pending, "Approve")).toHaveCount(0);
  const [{ id }] = (await site.json("t1", "request", "list")).requests;
  expect(await (await call(page, "ApproveRequest", { id })).text()).toContain("another person must approve");

  await become(vera);
  await expect(pending).toContainText("alice");
  await expect(pending.getByRole("button")).toHaveCount(0);
  expect((await retention()).lock).toBeTruthy();

  await become(carol);
  await expect(button(pending, "Approve")).toBeEnabled();
  await presentable(page);
  await act(page, "Approve");
  await expect.poll(async () => (await retention()).lock).toBeFalsy();
  await expect(page.getByRole("link", { name: "Requests", exact: true })).toBeVisible();

  await site.run("t1", "safeguards", "set", "--approvers", "alice,bob,keeper/carol"); // They are too new to skip.
  await site.run("t1", "retention", "set", "mail", "every=5m");
  await act(page, "Skip delay");
  await expect(pending).toContainText("Agreed to skip the delay: keeper/carol");
  await expect(button(pending, "Skip delay")).toHaveCount(0);
  expect((await retention()).policy).toBe(before);
  await become(bobAgain);
  await act(page, "Skip delay");
  await expect.poll(async () => (await retention()).policy).not.toBe(before);

  // A change of the archive waits for approval too, and its secrets are not stored with the request.
  const change = { url: process.env.SITE_BUCKET, accessKey: "s3cret-1", secretKey: "s3cret-2" };
  const refusal = await (await call(page, "SetArchive", change)).text();
  const requests = await (await call(page, "ListRequests", {})).text();
  expect(requests).toContain("secret_key=(hidden)");
  const all = refusal + requests + (await site.run("t1", "events", "export"));
  for (const secret of ["s3cret", process.env.AWS_SECRET_ACCESS_KEY]) expect(all).not.toContain(secret);
});
