// Builds ../dist, which redoubtd embeds. All pages are in one script, so that an open console
// needs no further file from a daemon that is down or was upgraded meanwhile.
import { build } from "esbuild";
import { readFileSync, rmSync, writeFileSync } from "node:fs";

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

/** Packages without a file LICENSE, and the sources that begin with their notices. */
const headers = {
  "@bufbuild/protobuf": ["index.js", "wire/varint.js"],
  "@connectrpc/connect": ["index.js"],
  "@connectrpc/connect-web": ["index.js"],
};
const header = (path) => /^(\/\/.*\n)+/.exec(read(path))[0].replace(/^\/\/ ?/gm, "");

const notices = Object.entries(JSON.parse(read("package-lock.json")).packages)
  .filter(([path, { dev }]) => path && !dev)
  .map(([path, { version, license }]) => {
    const name = path.replace("node_modules/", "");
    const texts = headers[name]?.map((file) => header(`${path}/dist/esm/${file}`)) ?? [read(`${path}/LICENSE`)];
    return `${name} ${version}: ${license}\n\n${texts.join("\n")}`;
  });
const apache = read("../../LICENSE");
writeFileSync(`${outdir}/licenses.txt`, [...notices, apache].join("\n"));
