import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { accessible, expect, test } from "./bed";
import { button, pictures, presentable } from "./operator";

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

test("an SQLite database is downloaded with its log", async ({ page, site }) => {
  const disk = String.raw`mkdir -p sqlite/db; cd sqlite/db; seq 9000 >other; head -c 4096 other | tee orders.db >closed.db
    printf '\x37\x7f\x06\x82 the newest order' >orders.db-wal; PATH=$PATH:/sbin mke2fs -q -t ext4 -d .. ../../sqlite.img 8M`;
  execFileSync("bash", ["-ec", disk], { cwd: site.dir });
  const small = ["--set", "journal.max=64MiB", "--set", "journal.segment=4MiB"];
  await site.run("s1", "group", "create", "sqlite", `data=${site.dir}/sqlite.img`, ...small);
  await site.write("sqlite", 0);
  await page.goto("/#/groups/sqlite/files?path=data/db");
  async function download(name: string) {
    const [file] = await Promise.all([
      page.waitForEvent("download"),
      page.getByRole("link", { name, exact: true }).click(),
    ]);
    return file;
  }
  expect((await download("closed.db")).suggestedFilename()).toBe("closed.db");
  const both = await download("orders.db");
  expect(both.suggestedFilename()).toBe("orders.db.tar");
  const archive = await both.path();
  expect(`${execFileSync("tar", ["-tf", archive])}`).toBe("db/\ndb/orders.db\ndb/orders.db-wal\n");
  for (const name of ["db/orders.db", "db/orders.db-wal"])
    expect(execFileSync("tar", ["-xOf", archive, name])).toEqual(readFileSync(`${site.dir}/sqlite/${name}`));
});

const markup = [
  `<script>document.title = "interpreted"</script>`,
  `<img src="/interpreted" onerror="document.title = 'interpreted'">`,
  `</td></tr></table><h1>Sold out &amp; closed</h1><style>body { display: none }</style>`,
];
const webPage = (...lines: string[]) =>
  ["<!doctype html>", "<title>Shop</title>", ...lines, "<footer>Tea &amp; Co</footer>\n"].join("\n");
const items = Array.from({ length: 12 }, (_, i) => `  <li>Tea no. ${i}</li>`);
const utf16 = (text: string) => Buffer.from(`\ufeff${text}`, "utf16le");
const numbers = Array.from({ length: 3000 }, (_, i) => `${i}\n`).join("");

/** The old and the new content of each file. */
const changedFiles: Record<string, [string | Buffer, string | Buffer]> = {
  "index.html": [
    webPage("<p>Green tea: <b>4.00</b></p>", ...items, "<p>user</p>"),
    webPage("<p>Green tea: <b>400</b></p>", ...markup, ...items, "<p>\u202eresu\u202c\u200b\x1b[2J\r</p>"),
  ],
  binary: ["text\n", "\0\x01"],
  zeros: ["text\n", "\0\0\0\0\0"],
  huge: ["small\n", "x".repeat((2 << 20) + 1)],
  tall: ["\n".repeat(100_001), "\n"],
  emptied: ["gone\n", ""],
  latin1: [
    Buffer.from("caf\xe9\n\xc3\xbc\xf0\x9f\x8d\xb5\n", "latin1"),
    Buffer.from("caf\xe8\n\xc3\xbc\xf0\x9f\x8d\xb5\n", "latin1"),
  ],
  utf16: [utf16("Größe=1\r\n"), utf16("Größe=2\r\n")],
  crlf: ["a\nb\n", "a\r\nb\r\n"],
  mixed: ["a\r\n", "a\r\nb\n"],
  unended: ["🍵\n", "🍶"],
  long: [`${"x".repeat(1e6)}old${"y".repeat(1e6)}\n`, `${"x".repeat(1e6)}new${"y".repeat(1e6)}\n`],
  same: [numbers, numbers],
};

test("a file and its changes are shown as text, whatever it contains", async ({ page, site }) => {
  const sh = (script: string) => execFileSync("bash", ["-ec", script], { cwd: site.dir });
  for (const i of [0, 1]) {
    mkdirSync(`${site.dir}/texts${i}`);
    for (const [name, versions] of Object.entries(changedFiles))
      writeFileSync(`${site.dir}/texts${i}/${name}`, versions[i]!);
    sh(`PATH=$PATH:/sbin mke2fs -q -t ext4 -d texts${i} texts${i}.img 8M`);
  }
  const small = ["--set", "journal.max=64MiB", "--set", "journal.segment=4MiB"];
  await site.run("s1", "group", "create", "texts", `data=${site.dir}/texts0.img`, ...small);
  await site.write("texts", 0);
  await page.goto("/#/groups/texts/files?path=data");
  const link = page.getByRole("row", { name: "index.html" }).getByRole("link", { name: "View" });
  const address = (await link.getAttribute("href"))!;
  sh(`nbdcopy --flush texts1.img "nbd+unix:///data?socket=$PWD/s1/run/texts.sock"`);
  await site.write("texts", 0);

  const main = page.getByRole("main");
  const [removed, added] = [page.locator(".lines .bad .line"), page.locator(".lines .good .line")];
  async function showChanges(name: string) {
    await page.goto(`/${address.replace("index.html", name)}`);
    await expect(page.locator("tbody bdi")).toHaveText([name]);
    await button(page, "Show later changes").click();
  }

  await test.step("HTML is not interpreted", async () => {
    const requests: string[] = [];
    page.on("request", (request) => requests.push(request.url()));
    const foreignElements = page.locator(".line :not(mark, .escape, .note)");
    await page.goto(`/${address}`);
    await expect(page.locator(".line")).toHaveText(`${changedFiles["index.html"]![0]}`.trim().split("\n"));
    await expect(foreignElements).toHaveCount(0);
    await button(page, "Show later changes").click();
    await expect(removed).toHaveText(["<p>Green tea: <b>4.00</b></p>", "<p>user</p>"]);
    await expect(added).toHaveText([
      "<p>Green tea: <b>400</b></p>",
      ...markup,
      "<p>U+202EresuU+202CU+200BU+001B[2JCR</p>",
    ]);
    await expect(page.locator(".skipped")).toHaveText(["6 unchanged lines"]);
    await expect(foreignElements).toHaveCount(0);
    await expect(page).not.toHaveTitle("interpreted");
    expect(requests.filter((url) => url.includes("interpreted"))).toEqual([]);
    await pictures(page, "changes");
    await presentable(page);
  });

  await test.step("other kinds of content", async () => {
    const cases: [name: string, says: string, removed: (string | RegExp)[], added: (string | RegExp)[]][] = [
      ["binary", "the second is not text", [], []],
      ["zeros", "the second contains only zero bytes", [], []],
      ["huge", "A version is larger than 2.0 MiB", [], []],
      ["tall", "A version has more than 100,000 lines", [], []],
      ["emptied", "The second version is empty", ["gone"], []],
      ["latin1", "ü🍵", ["caf\\xE9"], ["caf\\xE8"]],
      ["utf16", "1 line removed", ["Größe=1"], ["Größe=2"]],
      ["crlf", "from “UTF-8, LF line ends” to “UTF-8, CRLF line ends”", [], []],
      ["mixed", "mixed line ends", [], ["b"]],
      ["unended", "1 line removed", ["🍵"], ["🍶no newline at end of file"]],
      ["long", "999,800 characters not shown", [/^.{1,300}xoldy.{1,300}$/], [/^.{1,300}xnewy.{1,300}$/]],
      ["same", "Both versions have the same content", [], []],
    ];
    for (const [name, says, oldLines, newLines] of cases) {
      await showChanges(name);
      await expect(main, name).toContainText(says);
      await expect(removed, name).toHaveText(oldLines);
      await expect(added, name).toHaveText(newLines);
    }
    await button(page, "Show the content").click();
    await expect(main).toContainText("3,000 lines, UTF-8, LF line ends");
    await page.getByRole("button", { name: "Show more" }).click();
    await expect(page.locator(".line").nth(1000)).toHaveText("1000");
  });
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
