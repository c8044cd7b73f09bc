// The actions that add, edit and test an alert channel. The site never returns a channel's secrets, so an edit
// names those that it keeps.
import { useState } from "preact/hooks";
import { api } from "../../api";
import type { AlertChannel, PutAlertChannelResponse } from "../../gen/admin/v1/alert_pb";
import { flags } from "../../quote";
import { Action } from "../../ui/action";
import { Field, NameField, Option, SecretField, Select, text } from "../../ui/field";
import type { Outcome } from "../tasks";

const stores = (channel: AlertChannel | undefined, what: string) => !!channel?.settings?.stored.includes(what);

function request(fields: FormData, old?: AlertChannel) {
  const value = (name: string) => text(fields, name);
  const password = (fields.get("password") ?? "") as string;
  const wanted = {
    url: !value("url") && !value("heartbeat"),
    password: !password && (old?.kind === "email" ? !!value("user") : !fields.has("forget")),
    ca: fields.has("ca"),
  };
  return {
    name: old?.name ?? value("name"),
    level: fields.has("critical") ? "critical" : "",
    reports: fields.has("reports"),
    hosts: value("hosts"),
    recipients: value("recipients") ? [value("recipients").replace(/\s*;\s*/g, ", ")] : [],
    smtp: value("smtp"),
    sender: value("sender"),
    tls: value("tls"),
    user: value("user"),
    password,
    url: value("url"),
    heartbeatUrl: value("heartbeat"),
    format: value("format"),
    script: value("script"),
    keep: Object.entries(wanted).flatMap(([what, wish]) => (wish && stores(old, what) ? what : [])),
  };
}

type Request = ReturnType<typeof request>;

/** The site does not send a stored token to a new URL. */
const needsToken = (r: Request) => !!(r.url || r.heartbeatUrl) && r.keep.includes("password");

function command(r: Request) {
  const keep = r.keep.filter((what) => what !== "password" || !needsToken(r)).join();
  const { name, smtp, tls, user, format, level, hosts, reports } = r;
  return [
    "alert",
    "setup",
    ...flags({ name, email: r.recipients, smtp, tls, from: r.sender, user, command: r.script, format }),
    ...flags({ webhook: r.url && "url.txt", heartbeat: r.heartbeatUrl && "url.txt" }),
    ...flags({ "password-file": (r.password || needsToken(r)) && "password.txt", keep, level, hosts }),
    ...(reports === r.recipients.length > 0 ? [] : [`--reports=${reports}`]),
  ];
}

const commandNote = {
  "url.txt": "Save the URL in url.txt.",
  "password.txt": "Save the password or token in password.txt.",
};

type Saved = (saved: PutAlertChannelResponse) => void;

export function AddChannel({ onSaved }: { onSaved: Saved }) {
  async function add(fields: FormData) {
    const r = request(fields);
    if ((await api.listAlerts({})).channels.some(({ name }) => name === r.name))
      throw new Error(`A channel named ${r.name} already exists. Choose another name, or edit that channel.`);
    onSaved(await api.putAlertChannel(r));
  }
  return (
    <Action
      label="Add channel"
      form="add-channel"
      kind="primary"
      run={add}
      command={(fields) => command(request(fields))}
      commandNote={commandNote}
    >
      <NameField example="on-call" />
      <Fields />
    </Action>
  );
}

export function EditChannel({ channel, onSaved }: { channel: AlertChannel; onSaved: Saved }) {
  async function save(fields: FormData) {
    const r = request(fields, channel);
    if (needsToken(r))
      throw new Error("The stored token is not sent to a new URL. Enter the token again, or choose to remove it.");
    onSaved(await api.putAlertChannel(r));
  }
  return (
    <Action
      label="Edit"
      title={`Edit ${channel.name}`}
      submit="Save"
      run={save}
      command={(fields) => command(request(fields, channel))}
      commandNote={commandNote}
    >
      <Fields old={channel} />
    </Action>
  );
}

interface TestProps {
  name: string;
  /** Is called without an outcome when a test begins. */
  onDone: (outcome?: Outcome) => void;
}

export function TestChannel({ name, onDone }: TestProps) {
  async function test() {
    onDone();
    const { sender, results } = await api.testAlerts({ name });
    const failure = results.find(({ error }) => error);
    onDone(
      failure
        ? { text: `The test of ${name} failed: ${failure.error}`, hint: failure.hint, failed: true }
        : { text: `${sender} delivered a test message to ${name}.` },
    );
  }
  return <Action label="Test" local run={test} />;
}

const kinds = {
  email: "E-mail",
  webhook: "Webhook, Slack or ntfy",
  command: "Script on the nodes",
  heartbeat: "Heartbeat for an outside monitor",
};
const encryptions = { "": "Automatic", starttls: "STARTTLS", tls: "TLS", none: "None" };
const formats = {
  "": "Automatic",
  json: "Signed JSON",
  slack: "Slack",
  teams: "Microsoft Teams",
  discord: "Discord",
  ntfy: "ntfy",
};

function Fields({ old: listed }: { old?: AlertChannel }) {
  const [old] = useState(listed); // The list is reloaded while the dialog is open.
  const [kind, setKind] = useState(old?.kind ?? "email");
  return (
    <>
      {!old && <Select label="Kind" name="kind" options={kinds} value={kind} onChange={setKind} />}
      {kind === "email" ? (
        <Mail old={old} />
      ) : kind === "command" ? (
        <Field
          label="Script"
          name="script"
          required
          defaultValue={old?.destination}
          help="A file in each node's scripts folder."
        />
      ) : (
        <Web key={kind} old={old} heartbeat={kind === "heartbeat"} />
      )}
      {stores(old, "ca") && (
        <Option name="ca" on>
          Keep trusting the server's private certificate authority
        </Option>
      )}
      {kind !== "heartbeat" && (
        <>
          <Option name="critical" on={old?.level === "Critical"}>
            Send only critical incidents
          </Option>
          <Option key={`reports ${kind}`} name="reports" on={old?.reports ?? kind === "email"}>
            Send the weekly report
          </Option>
          <Field
            label="Hosts that get a copy"
            name="hosts"
            defaultValue={old?.settings?.automaticHosts ? "" : old?.hosts}
            placeholder="Automatic"
            help="Write all, none or a list. These hosts get the channel's secrets, to alert when the site is unreachable. Automatic gives all hosts one channel, which has no password and is no script."
          />
        </>
      )}
    </>
  );
}

function Mail({ old }: { old?: AlertChannel }) {
  const was = old?.settings;
  const [tls, setTLS] = useState(was?.tls ?? "");
  const bare = (address: string) => address.replace(/^<(.*)>$/, "$1");
  return (
    <>
      <Field
        label="Recipients"
        name="recipients"
        required
        defaultValue={was?.recipients.map(bare).join(", ")}
        help="Separate addresses with commas."
      />
      <Field
        label="Mail server"
        name="smtp"
        required
        pattern="[^@]*" // The event log would record a password that is written here.
        title="A host name and a port, without a user or password"
        defaultValue={was?.smtp}
        placeholder="mail.example.org:587"
      />
      <Select label="Encryption" name="tls" options={encryptions} value={tls} onChange={setTLS} />
      <Field label="Sender" name="sender" defaultValue={was?.sender} placeholder="Optional" />
      <Field label="User" name="user" defaultValue={was?.user} placeholder="Optional" />
      <SecretField label="Password" name="password" stored={stores(old, "password")} />
    </>
  );
}

function Web({ old, heartbeat }: { old?: AlertChannel; heartbeat: boolean }) {
  const [format, setFormat] = useState(old?.format ?? "");
  const [moved, setMoved] = useState(false);
  const stored = stores(old, "password");
  return (
    <>
      <Field
        label="URL"
        name={heartbeat ? "heartbeat" : "url"}
        type="url"
        required={!old}
        onInput={({ currentTarget }) => setMoved(!!currentTarget.value)}
        placeholder={old && "Unchanged"}
        help={
          old
            ? `Leave it empty to keep the stored address at ${old.destination}.`
            : heartbeat && "Requested every minute while the site can send alerts."
        }
      />
      {!heartbeat && <Select label="Format" name="format" options={formats} value={format} onChange={setFormat} />}
      <SecretField
        label="Bearer token"
        name="password"
        stored={stored && !moved}
        {...(stored &&
          moved && {
            placeholder: "Enter it again",
            help: "With a new URL, you must enter the token again or remove it.",
          })}
      />
      {stored && <Option name="forget">Remove the stored token or login</Option>}
    </>
  );
}
