// Builds ../dist, which redoubtd embeds. All pages are in one script, so that an open console
// needs no further file from a daemon that is down or was upgraded meanwhile.
import { build } from "esbuild";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";

const outdir = "../dist";
rmSync(outdir, { recursive: true, force: true });
await build({
  entryPoints: { app: "src/main.tsx", index: "src/index.html", icon: "src/icon.svg" },
  loader: { ".html": "copy", ".svg": "copy", ".woff2": "file" },
  assetNames: "[name]",
  bundle: true,
  minify: true,
  format: "esm",
  target: ["chrome111", "firefox115", "safari16.4"],
  outdir,
});

const read = (path) => readFileSync(path, "utf8");
const notices = Object.entries(JSON.parse(read("package-lock.json")).packages)
  .filter(([path, { dev }]) => path && !dev)
  .map(([path, { version, license }]) => {
    const text = existsSync(`${path}/LICENSE`) ? read(`${path}/LICENSE`) : "";
    return `${path.replace("node_modules/", "")} ${version}: ${license}\n\n${text}`;
  });
writeFileSync(`${outdir}/licenses.txt`, notices.join("\n"));
