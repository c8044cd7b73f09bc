// What an operator does on every page.
import type { Locator, Page } from "@playwright/test";
import { accessible, expect, test } from "./bed";

export const card = (page: Page, name: string) => page.getByRole("region", { name, exact: true });
export const button = (within: Page | Locator, name: string) => within.getByRole("button", { name, exact: true });
export const part = (within: Page | Locator, name: string) => within.getByRole("group", { name, exact: true });

/** The equivalent command on the page, once it contains the text. */
export async function equivalent(page: Page, text: string): Promise<string> {
  const shown = part(page, "Equivalent command").locator("pre");
  await expect(shown).toContainText(text);
  return (await shown.textContent())!;
}

/** Closes the open dialog without acting, and returns its equivalent command. */
export async function commandInstead(page: Page, text: string): Promise<string> {
  const line = await equivalent(page, text);
  await button(page.getByRole("dialog"), "Back").click();
  return line;
}

/** Confirms the open dialog, typing the name that it asks for, and waits until the action has succeeded. */
export async function confirm(page: Page, label: string, name?: string): Promise<void> {
  const dialog = page.getByRole("dialog");
  if (name) {
    await expect(button(dialog, label)).toBeDisabled();
    await dialog.getByLabel(`Type ${name} to confirm`).fill(name);
  }
  await button(dialog, label).click();
  await expect(dialog).toHaveText([]); // unlike toBeHidden, a failure shows what the dialog says
}

export async function act(page: Page, label: string, name?: string): Promise<void> {
  await button(page, label).click();
  await confirm(page, label, name);
}

/** The page as it is now passes axe, light at a desk and dark on a phone, where it does not scroll sideways. */
export async function presentable(page: Page): Promise<void> {
  const desk = page.viewportSize()!;
  await accessible(page);
  await page.setViewportSize({ width: 360, height: 740 });
  await page.emulateMedia({ colorScheme: "dark" });
  expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBeLessThanOrEqual(360);
  await accessible(page);
  await page.emulateMedia({ colorScheme: "light" });
  await page.setViewportSize(desk);
}

/** Saves screenshots in test-results, at a desk and on a phone, light and dark. */
export async function pictures(page: Page, name: string): Promise<void> {
  const desk = page.viewportSize()!;
  for (const size of [{ width: 360, height: 740 }, desk]) {
    await page.setViewportSize(size);
    for (const colorScheme of ["dark", "light"] as const) {
      await page.emulateMedia({ colorScheme });
      await page.screenshot({
        path: test.info().outputPath(`${name}-${size.width}-${colorScheme}.png`),
        fullPage: true,
      });
    }
  }
}

/** Fills in the dialog "Change retention". */
export async function keepOnlyOneSecond(page: Page): Promise<void> {
  await page.getByLabel("Keep every write for", { exact: true }).fill("1");
  await page.getByLabel("Keep every write for: unit").selectOption("s");
  const remove = button(page.getByRole("dialog"), "Remove");
  while (await remove.count()) await remove.first().click();
}
