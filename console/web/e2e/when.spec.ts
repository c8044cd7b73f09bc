import { expect, test } from "@playwright/test";
import { buildSync } from "esbuild";
import { readFileSync } from "node:fs";

/** See TestParse in internal/base/when. */
interface Case {
  text: string;
  zone?: string;
  now?: string;
  future?: boolean;
  first?: string;
  millis?: number;
  error?: string;
}

declare const when: typeof import("../src/when");

const cases: Case[] = JSON.parse(readFileSync("../../internal/base/when/testdata/cases.json", "utf8"));
const zoneOf = ({ zone }: Case) => zone ?? "Europe/Berlin";

test("the browser reads times as the command line does", async ({ browser }) => {
  const { outputFiles } = buildSync({ entryPoints: ["src/when.ts"], bundle: true, globalName: "when", write: false });
  for (const timezoneId of new Set(cases.map(zoneOf))) {
    const page = await browser.newPage({ timezoneId });
    await page.addScriptTag({ content: outputFiles[0]!.text });
    for (const c of cases.filter((other) => zoneOf(other) === timezoneId)) {
      const got = page.evaluate(({ text, now = "2026-12-27T09:00:00Z", future }) => {
        const period = when.parseTime(text, Date.parse(now), future);
        return period && [when.rfc3339(period.first).replace(/\.?0*Z/, "Z"), Number(period.last - period.first)];
      }, c);
      if (c.error) await expect.soft(got, c.text).rejects.toThrow(c.error);
      else expect.soft(await got, c.text).toEqual(c.first && [c.first, c.millis ? c.millis * 1e6 - 1 : 0]);
    }
    await page.close();
  }
});
