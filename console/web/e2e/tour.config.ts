// For TestConsoleTour of systest.
import { defineConfig } from "@playwright/test";
import specs from "../playwright.config";

export default defineConfig({ ...specs, testDir: ".", projects: [{ testMatch: "tour.ts" }] });
