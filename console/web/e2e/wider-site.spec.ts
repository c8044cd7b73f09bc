// These change the site for good. Files run in the order of their names, and this is the last.
import { truncateSync } from "node:fs";
import { accessible, expect, test } from "./bed";
import { act, button, card, confirm } from "./operator";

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
      await page.evaluate(() => scrollTo(0, document.body.scrollHeight));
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
