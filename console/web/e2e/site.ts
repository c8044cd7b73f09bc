// The site that systest/console_test.go runs: the source s1, and the master targets t1, t2 and t3.
import { expect, type Page } from "@playwright/test";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { promisify } from "node:util";

const { SITE_BIN, SITE_DIR, SITE_CONTROL } = process.env;

async function control(action: string, name: string, count?: number): Promise<void> {
  const response = await fetch(`${SITE_CONTROL}/${action}`, { method: "POST", body: JSON.stringify({ name, count }) });
  if (!response.ok) throw new Error(`${action} ${name}: ${await response.text()}`);
}

export class Site {
  readonly dir = `${SITE_DIR}`;
  readonly command = `${SITE_BIN}/redoubt`;
  private readonly killed = new Set<string>();

  /** Runs `redoubt` at a node, and returns what it prints. */
  async run(node: string, ...args: string[]): Promise<string> {
    const socket = `${this.dir}/${node}/run/admin.sock`;
    return (await promisify(execFile)(this.command, ["--socket", socket, ...args], { maxBuffer: 64 << 20 })).stdout;
  }

  /** Runs a command line that a page shows in a shell at a node, in the folder of `file`. */
  async follow(node: string, line: string): Promise<string> {
    const prelude = `sudo() { shift; "$SITE_BIN/redoubt" --socket ${node}/run/admin.sock "$@"; }`;
    return (await promisify(execFile)("bash", ["-c", `${prelude}\n${line}`], { cwd: this.dir })).stdout;
  }

  async json<Answer = any>(node: string, ...args: string[]): Promise<Answer> {
    return JSON.parse(await this.run(node, "--json", ...args));
  }

  /** kill -9. The node runs again for the next test. */
  async kill(node: string): Promise<void> {
    this.killed.add(node);
    await control("kill", node);
  }

  async start(node: string): Promise<void> {
    this.killed.delete(node);
    await control("start", node);
  }

  async restore(): Promise<void> {
    for (const node of this.killed) await this.start(node);
  }

  /** Makes a group at s1 with one small ext4 disk, "data", and waits for its first recovery point. */
  protect(group: string): Promise<void> {
    return control("protect", group);
  }

  /** Writes to a group at s1, and waits until that is replicated. */
  write(group: string, count: number): Promise<void> {
    return control("write", group, count);
  }

  /** Opens a group's disk "data" at a host or node as an NBD client does, with the option NBD_OPT_EXPORT_NAME. */
  async attach(node: string, group: string): Promise<Socket> {
    const { exports } = await this.json(node, "export", "list", group);
    const client = connect(exports[0].disks[0].socket).on("error", () => {}); // a failover disconnects it
    await once(client, "data");
    client.write(Buffer.from("\0\0\0\x03IHAVEOPT\0\0\0\x01\0\0\0\x04data"));
    await once(client, "data");
    return client;
  }

  /** Overwrites the start of a group's disk with ciphertext, as ransomware would. */
  encrypt(group: string, mebibytes: number): Promise<void> {
    return control("encrypt", group, mebibytes);
  }

  /** Writes a file for a command, and returns its path. */
  file(name: string, text: string): string {
    writeFileSync(`${this.dir}/${name}`, text);
    return `${this.dir}/${name}`;
  }

  async invite(name: string, role: string): Promise<string> {
    return (await this.run("t1", "console", "invite", name, "--role", role)).trim();
  }

  async signIn(page: Page, name: string, role: string): Promise<void> {
    await page.goto("about:blank");
    await page.goto(await this.invite(name, role));
    await expect(page.getByText("Sign out", { exact: true })).toBeAttached();
  }
}
