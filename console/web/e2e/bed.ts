// What every spec has: the site, and a page on which the operator alice is signed in to t1.
import { AxeBuilder } from "@axe-core/playwright";
import { test as base, expect, type Page } from "@playwright/test";
import { Site } from "./site";

export { expect };

export const test = base.extend<{ site: Site }>({
  site: async ({ baseURL }, use) => {
    expect(baseURL, "the site, which `make console-test` starts").toBeDefined();
    const site = new Site();
    await use(site);
    await site.restore();
  },

  // A test fails if its page throws, breaks the Content-Security-Policy or asks another origin.
  page: async ({ page, site }, use) => {
    const faults: string[] = [];
    page.on("pageerror", (error) => faults.push(error.stack ?? error.message));
    page.on("console", (message) => {
      if (/Content.Security.Policy/.test(message.text())) faults.push(message.text());
    });
    page.on("request", (request) => {
      const { origin, protocol } = new URL(request.url());
      const foreign =
        protocol.startsWith("http") && page.url().startsWith("http") && origin !== new URL(page.url()).origin;
      if (foreign && !request.isNavigationRequest()) faults.push(`request to ${request.url()}`);
    });
    await site.signIn(page, "alice", "operator");
    await use(page);
    expect(faults).toEqual([]);
  },
});

/** Fails if axe finds anything on the page as it is now. */
export async function accessible(page: Page): Promise<void> {
  const { violations } = await new AxeBuilder({ page }).setLegacyMode().analyze();
  expect(violations.flatMap(({ id, nodes }) => nodes.map((n) => `${id}: ${n.html}: ${n.failureSummary}`))).toEqual([]);
}
