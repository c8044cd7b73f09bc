// For `make console-year`. A trace would be measured too.
import { defineConfig } from "@playwright/test";
import specs from "../playwright.config";

export default defineConfig({ ...specs, testDir: ".", projects: [{ testMatch: "year.ts", use: { trace: "off" } }] });
