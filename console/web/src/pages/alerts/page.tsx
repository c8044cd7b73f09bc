// Open incidents, the channels that are told of them, and what became of the messages.
import { useState } from "preact/hooks";
import { api } from "../../api";
import { prepare } from "../../call";
import { plural, sentence } from "../../format";
import type { AlertChannel, ListAlertsResponse } from "../../gen/admin/v1/alert_pb";
import { changed, every } from "../../live";
import { useLoad } from "../../load";
import { operands } from "../../quote";
import { may } from "../../session";
import { Action } from "../../ui/action";
import { Card, Heading, Table } from "../../ui/layout";
import { Answer, Hint, Notice } from "../../ui/notice";
import { Warnings } from "../../ui/point";
import { State } from "../../ui/state";
import { Ago } from "../../ui/time";
import { Waiting } from "../../ui/waiting";
import { type Outcome, OutcomeNotice } from "../tasks";
import { AddChannel, EditChannel, TestChannel } from "./channel";

export function Alerts() {
  const answer = useLoad((o) => api.listAlerts({}, o), [], [changed.policies.value, every(3)]);
  return (
    <>
      <Heading title="Alerts">A message when an incident begins, worsens and ends</Heading>
      <Answer of={answer}>{(alerts) => <Incidents alerts={alerts} />}</Answer>
      <Channels channels={answer.value?.channels} />
      {answer.value && <Deliveries alerts={answer.value} />}
    </>
  );
}

const stages: Record<string, string> = { pending: "not announced yet", firing: "announced", recovering: "recovering" };

function Incidents({ alerts }: { alerts: ListAlertsResponse }) {
  return (
    <Card title="Open incidents">
      <Table
        rows={alerts.incidents}
        limit={20}
        id={({ id, object }) => `${id} ${object}`}
        empty={
          alerts.channels.length
            ? "There is no open incident."
            : "Incidents are not tracked until you add a channel. The overview shows what is wrong now."
        }
        columns={{
          Object: ({ object }) => object,
          Level: ({ level, state }) => (
            <>
              <State of={level} />
              <small>{stages[state] ?? state}</small>
            </>
          ),
          Began: ({ since }) => <Ago at={since} />,
          Problem: ({ text, hint }) => (
            <>
              <p class="verbatim">{text}</p>
              <Hint text={hint} />
            </>
          ),
        }}
      />
    </Card>
  );
}

/** It stays on the page while the list cannot be loaded, because a signing key is shown only once. */
function Channels({ channels }: { channels?: AlertChannel[] }) {
  const [saved, setSaved] = useState<{ key: string; warnings: string[] }>();
  const [tested, setTested] = useState<Outcome>();

  return (
    <Card title="Channels" actions={may("operate") && <AddChannel onSaved={setSaved} />}>
      {saved?.key && (
        <Notice tone="info">
          <strong>The webhook's signing key is shown only once:</strong> <code>{saved.key}</code>
        </Notice>
      )}
      <Warnings of={saved?.warnings ?? []} />
      <Waiting methods={["DeleteAlertChannel", "SetAlertTiming"]} after={saved} />
      <OutcomeNotice of={tested} />
      <Table
        rows={channels ?? []}
        id={({ name }) => name}
        empty={channels && "There is no channel yet, so no one is told of incidents."}
        columns={{
          Channel: ({ name, kind, format }) => (
            <>
              <strong>{name}</strong>
              <small>
                {kind} {format}
              </small>
            </>
          ),
          Destination: ({ destination }) => destination,
          Receives: ({ kind, level, reports }) =>
            kind === "heartbeat"
              ? "A request every minute"
              : `${level === "Critical" ? "Critical incidents" : "All incidents"}${reports ? " and reports" : ""}`,
          "Last delivery (not tests)": ({ lastDelivery, waiting, error }) => (
            <>
              <Ago at={lastDelivery} />
              {waiting > 0 && <small>{plural(waiting, "message")} waiting</small>}
              {error && <p class="tinted bad">{sentence(error)}</p>}
            </>
          ),
        }}
        actions={(channel) => (
          <>
            <TestChannel name={channel.name} onDone={setTested} />
            <EditChannel channel={channel} onSaved={setSaved} />
            <Remove channel={channel} onDone={() => setSaved({ key: "", warnings: [] })} />
          </>
        )}
      />
    </Card>
  );
}

function Remove({ channel: { name, waiting }, onDone }: { channel: AlertChannel; onDone: () => void }) {
  return (
    <Action
      label="Remove"
      title={`Remove ${name}`}
      name={name}
      call={() => prepare("deleteAlertChannel", { name }, onDone)}
      command={() => ["alert", "remove", ...operands(name)]}
    >
      <p>
        Once it is removed, this channel gets no more alerts.
        {waiting > 0 && ` This discards ${plural(waiting, "waiting message")}.`}
      </p>
    </Action>
  );
}

function Deliveries({ alerts }: { alerts: ListAlertsResponse }) {
  return (
    <Card title="Deliveries">
      <Table
        rows={alerts.deliveries}
        limit={20}
        id={({ id, channel }) => `${id} ${channel}`}
        empty="No alert or report has been sent recently. Test messages are not listed."
        columns={{
          Queued: ({ queued }) => <Ago at={queued} />,
          Message: ({ subject }) => subject,
          Channel: ({ channel }) => channel,
          State: ({ state, attempts, error }) => (
            <>
              <State of={state} />
              {error && (
                <small>
                  {plural(attempts, "attempt")}: {error}
                </small>
              )}
            </>
          ),
        }}
      />
    </Card>
  );
}
