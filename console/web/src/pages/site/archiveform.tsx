// The dialogs that set up, change and remove the archive. The site never returns its credentials.
import { useState } from "preact/hooks";
import { api } from "../../api";
import { prepare } from "../../call";
import { seconds } from "../../format";
import type { Archive, SetArchiveResponse } from "../../gen/admin/v1/archive_pb";
import { flags } from "../../quote";
import { spanSeconds, splitSpan } from "../../retention";
import { Action } from "../../ui/action";
import { Field, SecretField, Select, text, TextArea } from "../../ui/field";

const MiB = 1 << 20;

function period(fields: FormData, name: string) {
  const typed = text(fields, name);
  if (!typed) return undefined;
  if (!(spanSeconds(typed) >= 0)) throw new Error(`"${typed}" is not a period. Write it as in 30d or 12h.`);
  return { seconds: BigInt(Math.round(spanSeconds(typed))) };
}

function request(fields: FormData, old?: Archive) {
  const value = (name: string) => text(fields, name);
  const [accessKey, secretKey] = [value("access"), value("secret")];
  return {
    url: value("url"),
    accessKey,
    secretKey,
    keepCredentials: !!old && fields.has("access") && !accessKey && !secretKey,
    region: value("region"),
    storageClass: value("class"),
    // Any style, even "auto", requires that all nodes are upgraded.
    addressing: value("addressing") === "auto" && !old?.addressing ? "" : value("addressing"),
    ca: new TextEncoder().encode(value("ca")),
    maxKeep: period(fields, "max-keep"),
    verifyEvery: period(fields, "verify-every"),
    rate: BigInt(Math.round(Number(value("rate")) * MiB)),
  };
}

function command(fields: FormData, old?: Archive) {
  const { url, keepCredentials, region, storageClass, addressing, ca, rate } = request(fields, old);
  const credentials = fields.has("access") && !keepCredentials && "s3.ini";
  const size = Number(rate) % MiB ? String(rate) : `${Number(rate) / MiB}MiB`;
  return [
    "archive",
    "setup",
    ...flags({ bucket: url, credentials, "keep-credentials": keepCredentials, region, addressing }),
    ...flags({ "storage-class": storageClass, ca: ca.length > 0 && "ca.pem", rate: rate > 0n && size }),
    ...flags({ "max-keep": text(fields, "max-keep"), "verify-every": text(fields, "verify-every") }),
  ];
}

interface Props {
  /** The site's archive, if it has one. */
  old?: Archive;
  onSaved: (saved: SetArchiveResponse) => void;
}

export function SetUpArchive({ old, onSaved }: Props) {
  return (
    <Action
      label={old ? "Change archive" : "Set up archive"}
      submit="Save"
      form="archive"
      kind={old ? undefined : "primary"}
      run={async (fields) => onSaved(await api.setArchive(request(fields, old)))}
      command={(fields) => command(fields, old)}
      commandNote={{
        "s3.ini": "Save the keys in s3.ini, in the format of ~/.aws/credentials.",
        "ca.pem": "Save the certificate in ca.pem.",
      }}
    >
      <Fields old={old} />
    </Action>
  );
}

const kinds = { bucket: "S3 with Object Lock", folder: "A mounted file system, without a lock" };
const styles = { auto: "Automatic", path: "In the path", host: "In the host name" };

function Fields({ old: listed }: { old?: Archive }) {
  const [old] = useState(listed); // The page is reloaded while the dialog is open.
  const [kind, setKind] = useState(old?.folder ? "folder" : "bucket");
  const [addressing, setAddressing] = useState(old?.addressing || "auto");
  const bucket = old?.folder ? undefined : old;
  const span = (of: Archive["maxKeep"]) => of && splitSpan(`${seconds(of)}s`)?.join("");
  return (
    <>
      <Select label="Kind" name="kind" options={kinds} value={kind} onChange={setKind} />
      {kind === "folder" ? (
        <Field
          key={kind}
          label="Folder"
          name="url"
          required
          pattern="/.*"
          title="An absolute path"
          defaultValue={old?.folder ? old.url : ""}
          help="Every node must have the same folder mounted at this path. Anyone who can write to it can delete the archive."
        />
      ) : (
        <>
          <Field
            label="Bucket"
            name="url"
            type="url"
            required
            defaultValue={bucket?.url}
            placeholder="https://s3.example.org/vault"
            help="Every node must be able to reach it. Saving tests that the server enforces Object Lock."
          />
          <SecretField label="Access key" name="access" required stored={!!bucket} />
          <SecretField label="Secret key" name="secret" required stored={!!bucket} />
        </>
      )}
      <details>
        <summary>More settings</summary>
        <div class="stack">
          <small>{old ? "An empty field keeps its present value." : "An empty field has its default."}</small>
          <Field
            label="Longest lock"
            name="max-keep"
            defaultValue={span(old?.maxKeep)}
            help="No policy or operator can lock a point for longer. At first it is 400d."
          />
          <Field
            label="Verify every"
            name="verify-every"
            defaultValue={span(old?.verifyEvery)}
            help="Each group's newest point is read back in this period. At first it is 30d, and 0s means never."
          />
          <Field
            label="Rate of each node, in MiB/s"
            name="rate"
            type="number"
            min={1 / 16}
            step="any"
            defaultValue={old && String(Number(old.rate) / MiB)}
            help="At first it is 64."
          />
          {kind === "bucket" && (
            <>
              <Field label="Region" name="region" defaultValue={bucket?.region} />
              <Field label="Storage class" name="class" defaultValue={bucket?.storageClass} />
              <Select
                label="Addressing"
                name="addressing"
                options={styles}
                value={addressing}
                onChange={setAddressing}
              />
              <TextArea label="Private certificate authority" name="ca" help="Its certificate in PEM format." />
            </>
          )}
        </div>
      </details>
    </>
  );
}

export function RemoveArchive({ onRemoved }: { onRemoved: () => void }) {
  return (
    <Action
      label="Remove archive"
      name="archive"
      call={() => prepare("removeArchive", {}, onRemoved)}
      command={() => ["archive", "remove"]}
    >
      <p>
        The site stops archiving and forgets the credentials. Archived points are not deleted, but their locks are no
        longer extended.
      </p>
    </Action>
  );
}
