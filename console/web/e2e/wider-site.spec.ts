// These change the site for good. Files run in the order of their names, and this is the last.
import { mkdirSync, readFileSync, truncateSync } from "node:fs";
import { accessible, expect, test } from "./bed";
import { act, button, card, confirm, equivalent, part, presentable } from "./operator";

test("a host is added, approved and revoked, and another is denied", async ({ page, site }) => {
  await page.goto("/#/site/hosts?form=add-host");
  await expect(page.getByRole("dialog")).toContainText("certificates are issued manually");
  await button(page, "Back").click();
  const authority = `${site.dir}/site.key`;
  await site.run("t1", "ca", "delegate", "--ca", `${site.dir}/ca`, "--out", authority);
  await site.run("t1", "site", "rotate", "--authority", authority);
  await expect(async () => {
    const { key, rotation_step } = (await site.json("t1", "host", "list")).authority;
    expect(key && !rotation_step).toBe(true);
  }).toPass();
  await page.reload();
  const hosts = card(page, "Hosts");
  const row = (name: string) => hosts.getByRole("row", { name: new RegExp(`^${name}`) });
  const stored = async (name: string) =>
    (await site.json("t1", "host", "list")).hosts.find((host: { name: string }) => host.name === name);

  async function create(): Promise<string> {
    await button(page, "Add host").click();
    await page.getByLabel("Labels").fill("rack=4");
    await confirm(page, "Create token");
    const line = await hosts.locator("pre").innerText();
    expect(line).toContain("join --allow-remote-protect ");
    return line.split(" ").at(-1)!;
  }

  function join(name: string, token: string) {
    const home = `${site.dir}/${name}`;
    const flags = {
      name,
      advertise: "127.0.0.1:1",
      listen: "127.0.0.1:0",
      identity: `${home}/pki`,
      config: `${home}/redoubtd.yaml`,
      "data-dir": `${home}/data`,
      "run-dir": `${home}/run`,
    };
    return site.run(
      name,
      "join",
      token,
      "--no-start",
      ...Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`),
    );
  }

  async function approve() {
    await page.goto("/#/");
    await page.getByRole("link", { name: "Review" }).click();
    await act(page, "Approve");
  }

  const token = await create();
  await accessible(page);
  await Promise.all([join("s2", token), approve()]);
  await expect(row("s2")).toContainText("Approved");
  expect(await stored("s2")).toMatchObject({ state: "approved", labels: { rack: "4" } });

  await button(row("s2"), "Revoke").click();
  await accessible(page);
  await confirm(page, "Revoke", "s2");
  expect((await stored("s2")).state).toBe("revoked");
  await button(row("s2"), "Remove").click();
  await confirm(page, "Remove");
  expect(await stored("s2")).toBeUndefined();

  const second = await create();
  await Promise.all([expect(join("s3", second)).rejects.toThrow("denied"), act(page, "Deny")]);
  const unused = await create();
  await act(page, "Delete token");
  await expect(join("s4", unused)).rejects.toThrow("does not know the token");

  // Only root on a node can create a node's token, and alice is not that.
  await page.goto("/#/site/nodes?form=add-node");
  await expect(page.getByRole("dialog")).toContainText("only root on an existing node");
  const printed = await site.follow("t1", await page.getByRole("dialog").locator("pre").innerText());
  await button(page, "Back").click();
  const forNode = /redoubt1\/[^\s']+/.exec(printed)![0];
  await Promise.all([expect(join("t4", forNode)).rejects.toThrow("denied"), act(page, "Deny")]);
});

test("a host's disks are protected, changed and released, once it allows that", async ({ page, site }) => {
  const dialog = page.getByRole("dialog");
  await page.goto("/#/groups/wiki/settings");
  await expect(page.getByText("Host s1 does not allow the site to manage its disks.")).toBeVisible();

  mkdirSync(`${site.dir}/s1/data/disks`, { mode: 0o700 });
  const [first, second] = ["first", "second"].map((name) => site.file(`s1/data/disks/${name}.img`, ""));
  for (const image of [first!, second!]) truncateSync(image, 1 << 20);
  const config = readFileSync(`${site.dir}/s1/redoubtd.yaml`, "utf8");
  site.file("s1/redoubtd.yaml", config.replace("\nsource:\n", "\nsource:\n  allow_remote_protect: true\n"));
  await site.kill("s1");
  await site.start("s1");
  await expect(() => site.run("t1", "disk", "list", "--host", "s1")).toPass();

  const replicated = (disks: number) =>
    expect(async () => {
      const group = await site.json("s1", "group", "show", "spare");
      const copied = group.disks.filter((disk: { joining?: object }) => !disk.joining);
      expect([group.state, copied.length, group.link.connected]).toEqual(["Protected", disks, true]);
      expect(group.committed).toEqual(group.head);
    }).toPass();

  /** Submits the dialog, and returns the arguments of its command. None of them needs quotes. */
  async function submit(label: string, expected: string) {
    const command = part(dialog, "Equivalent command").locator("pre");
    await expect(command).toContainText(expected);
    const args = (await command.innerText()).split(" ").slice(2);
    await confirm(page, label);
    return args;
  }

  await page.goto("/#/site/hosts?form=protect-disk");
  await dialog.getByLabel("Host", { exact: true }).selectOption("s1");
  await dialog.getByLabel(first!).check();
  await dialog.getByLabel("Group", { exact: true }).fill("spare");
  await presentable(page);
  const protect = await submit("Protect", "--group spare");
  await replicated(1);
  await site.run("t1", ...protect);

  await button(page, "Protect a disk").click();
  await dialog.getByLabel("Host", { exact: true }).selectOption("s1");
  await dialog.getByLabel(second!).check();
  await dialog.getByLabel("Group", { exact: true }).fill("spare");
  await expect(dialog).toContainText("Group spare exists");
  await button(dialog, "Protect").click();
  await expect(dialog.getByRole("alert")).toContainText("choose another name");
  await button(dialog, "Back").click();

  await page.goto("/#/groups/spare/settings");
  await button(page, "Add disks").click();
  await dialog.getByLabel(second!).check();
  const add = await submit("Add disks", second!);
  await replicated(2);
  await site.run("t1", ...add);
  await button(page, "Change settings").click();
  await dialog.getByLabel("Bandwidth limit").fill("50MiB");
  await dialog.getByLabel("Labels").fill("rack=4");
  const set = await submit("Save settings", "rack=4");
  await expect(card(page, "Settings")).toContainText(/rack=4.*Bandwidth limit50MiBThis group/);
  await site.run("t1", ...set);
  await presentable(page);

  await button(page.getByRole("row", { name: /^second/ }), "Remove").click();
  await confirm(page, "Remove", "second");
  await replicated(1);
  await act(page, "Release", "spare");
  await expect(page.getByText(`free for other use: ${first}`)).toBeVisible();

  await page.getByRole("link", { name: "Protect again" }).click();
  await dialog.getByLabel("Disk first").selectOption(first!);
  await dialog.getByLabel("Labels").fill("not valid=1");
  await button(dialog, "Protect").click();
  await expect(dialog.getByRole("alert")).toBeVisible();
  expect((await site.json("t1", "group", "show", "spare")).state).toBe("Unprotected");
  await dialog.getByLabel("Labels").fill("");
  await equivalent(page, `redoubt group protect spare && sudo redoubt protect --host s1 --group spare first=${first}`);
  await confirm(page, "Protect");
  await act(page, "Resynchronise", "spare");
  await replicated(1);

  await act(page, "Release", "spare");
  await act(page, "Delete recovery points", "spare");
});

test("many groups scroll and are searched, of which only those near the screen are drawn", async ({ page, site }) => {
  const total = Number(process.env.SITE_GROUPS ?? 50);
  test.setTimeout(300_000 + 2000 * total);
  await page.goto("about:blank");
  for (let i = 1; i <= total; i++) {
    const image = site.file(`vm-${i}.img`, "");
    truncateSync(image, 1 << 20);
    await site.run(
      "s1",
      "group",
      "create",
      `vm-${i}`,
      `data=${image}`,
      "--set=journal.max=4MiB",
      "--set=journal.segment=1MiB",
    );
  }
  await page.goto("/");
  const search = page.getByLabel("Search groups");
  const names = page.locator("tbody a.name");
  await search.fill("vm- protected normal");
  await expect(page.getByRole("table")).toHaveAttribute("aria-rowcount", `${total + 1}`, { timeout: 300_000 });
  expect(await names.count()).toBeLessThan(45);

  for (const width of [360, 1280]) {
    await page.setViewportSize({ width, height: 720 });
    await expect(async () => {
      await page.getByRole("table").evaluate((table) => table.scrollIntoView({ block: "end" }));
      await expect(names.filter({ hasText: `vm-${total}` })).toBeInViewport({ timeout: 5000 });
    }).toPass();
    await expect(names.first()).not.toHaveText("vm-1");
  }
  await accessible(page);

  const took = await search.evaluate(async (input: HTMLInputElement, text) => {
    const start = performance.now();
    input.value = text;
    input.dispatchEvent(new Event("input"));
    await new Promise((drawn) => requestAnimationFrame(() => setTimeout(drawn)));
    return performance.now() - start;
  }, `vm-${total}`);
  await expect(names).toHaveText([`vm-${total}`]);
  console.log(`search among ${total} groups: ${took.toFixed(0)} ms from the input to the frame`);
});
