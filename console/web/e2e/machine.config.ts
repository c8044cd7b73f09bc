// machine.ts needs a site with hypervisors, which systest/consolevm_test.go has.
import config from "../playwright.config";

export default {
  ...config,
  testDir: ".",
  timeout: 900_000,
  expect: { timeout: 240_000 },
  outputDir: "../test-results/machine",
  projects: [{ testMatch: "machine.ts" }],
};
