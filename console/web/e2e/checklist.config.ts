// For TestConsoleChecklist of systest.
import { defineConfig } from "@playwright/test";
import specs from "../playwright.config";

export default defineConfig({
  ...specs,
  testDir: ".",
  timeout: 900_000,
  expect: { timeout: 120_000 },
  outputDir: "../test-results/checklist",
  use: { ...specs.use, baseURL: process.env.SITE_OPERATOR, actionTimeout: 120_000 },
  projects: [{ testMatch: "checklist.ts" }],
});
