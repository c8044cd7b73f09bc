import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { accessible, expect, test } from "./bed";

test("walk to a file and download it, whatever its name", async ({ page, site }) => {
  const disk = String.raw`mkdir -p odd/many odd/$'caf\xe9 100%?'; cd odd; touch many/{1001..2001}; ln -s many link
    seq 9000 >$'caf\xe9 100%?/<script>&ü.html'; truncate -s 300001 caf*/*; cp caf*/* ../odd.want
    PATH=$PATH:/sbin mke2fs -q -t ext4 -d . ../odd.img 8M; truncate -s 1M ../blank.img`;
  execFileSync("bash", ["-ec", disk], { cwd: site.dir });
  await site.run(
    "s1",
    "group",
    "create",
    "odd",
    `data=${site.dir}/odd.img`,
    `blank=${site.dir}/blank.img`,
    "--set",
    "journal.max=64MiB",
    "--set",
    "journal.segment=4MiB",
  );
  await site.write("odd", 0);

  const link = (name: string) => page.getByRole("link", { name });
  await page.goto("/#/groups/odd");
  await link("Browse files").click();
  await expect(page.getByText("An unknown format cannot be read")).toBeVisible();
  await link("data/").click();
  await expect(page.getByText("link → many")).toBeVisible();
  await link("100%?").click();
  const [download] = await Promise.all([page.waitForEvent("download"), link("<script>&ü.html").click()]);
  expect(readFileSync(await download.path()).equals(readFileSync(`${site.dir}/odd.want`))).toBe(true);
  const [archive] = await Promise.all([page.waitForEvent("download"), link("Download this directory").click()]);
  const unpacked = execFileSync("tar", ["-xOf", await archive.path()]);
  expect(unpacked.equals(readFileSync(`${site.dir}/odd.want`))).toBe(true);
  await accessible(page);

  await page.getByRole("button", { name: "Restore" }).click();
  const restore = page.getByRole("button", { name: "Restore to s1" });
  await restore.click();
  await expect(page.getByRole("alert")).toContainText("not mounted on its host");
  await accessible(page);
  if (process.getuid?.() === 0 && existsSync("/dev/fuse")) {
    const sh = (script: string) => execFileSync("bash", ["-ec", script], { cwd: site.dir, stdio: "ignore" });
    sh(`mkdir odd.fuse odd.mount; nbdfuse odd.fuse "nbd+unix:///data?socket=$PWD/s1/run/odd.sock" &
      until [ -e odd.fuse/nbd ]; do kill -0 $!; sleep .1; done; mount odd.fuse/nbd odd.mount`);
    try {
      await restore.click();
      await expect(page.getByText("Restored to")).toContainText("odd.mount/redoubt-restored-");
      sh("cmp odd.want odd.mount/redoubt-restored-*/*.html");
      await accessible(page);
    } finally {
      sh("umount odd.mount; umount -l odd.fuse");
    }
  }

  await page.goto("/#/groups/odd/files?path=data/many");
  await page.getByText("Next page").click();
  await expect(page.locator("tbody bdi")).toHaveText(["2001"]);
  await page.goto("/#/groups/odd/files?path=data/nothing");
  await expect(page.getByRole("alert")).toContainText('"nothing": not found');
});

test("a viewer sees the past, and none of its data", async ({ page, site }) => {
  const ask = () =>
    page.evaluate(async () => {
      const list = { method: "POST", headers: { "Content-Type": "application/json" }, body: '{"group":"shop"}' };
      const answers = await Promise.all([
        fetch("/download/disk?group=shop&disk=data"),
        fetch("/download/file?group=shop&path=data/etc/hostname"),
        fetch("/download/archive?group=shop&path=data/etc"),
        fetch("/redoubt.admin.v1.AdminService/ListFiles", list),
      ]);
      await Promise.all(answers.map((answer) => answer.body?.cancel()));
      return answers.map((answer) => answer.status);
    });
  expect(await ask()).toEqual([200, 200, 200, 200]);
  await site.signIn(page, "victor", "viewer");
  expect(await ask()).toEqual([403, 403, 403, 403]);
  await page.goto("/#/groups/shop");
  await expect(page.getByRole("button", { name: "Open as a test" })).toBeDisabled();
  await page.getByRole("link", { name: "Files", exact: true }).click();
  await expect(page.getByText("browsing them requires the role operator")).toBeVisible();
  await page.context().clearCookies();
  expect(await ask()).toEqual([401, 401, 401, 401]);
});
