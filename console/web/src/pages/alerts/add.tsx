// The dialog that adds an alert channel.
import { useState } from "preact/hooks";
import { api } from "../../api";
import type { PutAlertChannelResponse } from "../../gen/admin/v1/alert_pb";
import { Action } from "../../ui/action";
import { Field, NameField, Option, Select, text } from "../../ui/field";

export function AddChannel({ onAdded }: { onAdded: (added: PutAlertChannelResponse) => void }) {
  async function add(fields: FormData) {
    const value = (name: string) => text(fields, name);
    const name = value("name");
    if ((await api.listAlerts({})).channels.some((channel) => channel.name === name))
      throw new Error(`A channel named ${name} already exists. Choose another name, or remove that channel first.`);
    const added = await api.putAlertChannel({
      name,
      level: fields.has("critical") ? "Critical" : "",
      recipients: value("recipients")
        .split(/\s*[,;]\s*/)
        .filter(Boolean),
      smtp: value("smtp"),
      sender: value("sender"),
      tls: value("tls"),
      user: value("user"),
      password: (fields.get("password") ?? "") as string,
      url: value("url"),
      heartbeatUrl: value("heartbeat"),
      format: value("format"),
      script: value("script"),
    });
    onAdded(added);
  }
  return (
    <Action label="Add channel" form="add-channel" kind="primary" run={add}>
      <Fields />
    </Action>
  );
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

function Fields() {
  const [kind, setKind] = useState("email");
  const [tls, setTLS] = useState("");
  const [format, setFormat] = useState("");
  const secret = { name: "password", type: "password", autocomplete: "new-password" } as const;
  return (
    <>
      <NameField example="on-call" />
      <Select label="Kind" name="kind" options={kinds} value={kind} onChange={setKind} />
      {kind === "email" && (
        <>
          <Field label="Recipients" name="recipients" required help="Separate addresses with commas." />
          <Field label="Mail server" name="smtp" required placeholder="mail.example.org:587" />
          <Select label="Encryption" name="tls" options={encryptions} value={tls} onChange={setTLS} />
          <Field label="Sender" name="sender" placeholder="Optional" />
          <Field label="User" name="user" placeholder="Optional" />
          <Field label="Password" placeholder="Optional" {...secret} />
        </>
      )}
      {kind === "webhook" && (
        <>
          <Field label="URL" name="url" type="url" required />
          <Select label="Format" name="format" options={formats} value={format} onChange={setFormat} />
          <Field label="Bearer token" placeholder="Optional" {...secret} />
        </>
      )}
      {kind === "command" && (
        <Field label="Script" name="script" required help="A file in each node's scripts folder." />
      )}
      {kind === "heartbeat" ? (
        <Field
          label="URL"
          name="heartbeat"
          type="url"
          required
          help="Requested every minute while the site can send alerts."
        />
      ) : (
        <Option name="critical">Send only critical incidents</Option>
      )}
    </>
  );
}
