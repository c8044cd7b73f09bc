// The question by which the search for the last good point judges a recovery point.
import { useState } from "preact/hooks";
import type { Group } from "../gen/admin/v1/admin_pb";
import { Field, Select, text } from "../ui/field";
import { ScriptOrBoot } from "./tasks";

const kinds = {
  exists: "a file exists",
  contains: "a file contains a text",
  lacks: "a file does not contain a text",
  postgres: "a PostgreSQL query returns a row",
  mariadb: "a MariaDB query returns a row",
  sqlite: "an SQLite query returns a row",
  script: "a script succeeds",
};

const isFile = (kind: string) => ["exists", "contains", "lacks"].includes(kind);

/** The part of a BisectRequest that the fields of Question describe. */
export function readQuestion(fields: FormData) {
  const utf8 = new TextEncoder();
  const [kind, path] = [text(fields, "kind"), utf8.encode(text(fields, "path"))];
  if (kind === "script") return { script: text(fields, "script"), boot: fields.has("boot") };
  if (!isFile(kind))
    return { query: { engine: kind, path, sql: text(fields, "sql"), database: text(fields, "database") } };
  // Spaces around the text are part of it.
  const phrase = (name: string) => utf8.encode(kind === name ? (fields.get("text") as string) : "");
  return { file: { path, contains: phrase("contains"), lacks: phrase("lacks") } };
}

export function Question({ group }: { group: Group }) {
  const [kind, setKind] = useState("exists");
  const options = group.machine ? { ...kinds, script: "a script succeeds, or the VM boots" } : kinds;
  const volume = `/${group.disks[0]?.name ?? "data"}`;
  const pathHelp = (example: string) => `Begin with the volume, as the Files page does: ${volume}/${example}`;
  const isServer = kind === "postgres" || kind === "mariadb";
  return (
    <>
      <Select label="A recovery point is good if" name="kind" options={options} value={kind} onChange={setKind} />
      {kind === "script" && <ScriptOrBoot groups={[group]} />}
      {isFile(kind) && (
        <div class="columns">
          <Field label="File" name="path" required help={pathHelp("etc/app.conf")} />
          {kind !== "exists" && (
            <Field label="Text" name="text" required help="The exact text, including case and spaces." />
          )}
        </div>
      )}
      {(isServer || kind === "sqlite") && (
        <Field
          label="Query"
          name="sql"
          required
          help="For example SELECT 1 FROM orders WHERE id = 1030. It runs on a copy, without a network."
        />
      )}
      {kind === "sqlite" && <Field label="Database file" name="path" required help={pathHelp("srv/app.db")} />}
      {isServer && (
        <div class="columns">
          <Field label="Database" name="database" help="The database that has the query's tables." />
          <Field
            label="Data directory"
            name="path"
            help={`Only needed if the group has several. ${pathHelp(kind === "mariadb" ? "mysql" : "pgdata")}`}
          />
        </div>
      )}
    </>
  );
}
