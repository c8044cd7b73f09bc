// Requests that wait for a delay or for a second person, and those that have ended.
import { useEffect, useState } from "preact/hooks";
import { api } from "../api";
import { prepare } from "../call";
import { plural, seconds, sentence, setting, who } from "../format";
import type { HeldRequest } from "../gen/admin/v1/requests_pb";
import { lastHeld } from "../held";
import { changed, every } from "../live";
import { useLoad } from "../load";
import { inWords } from "../retention";
import { may, session } from "../session";
import { WorkState } from "../states";
import { Action } from "../ui/action";
import { Field, text } from "../ui/field";
import { Card, Facts, Heading, Table } from "../ui/layout";
import { Answer, Hint } from "../ui/notice";
import { Warnings } from "../ui/point";
import { State } from "../ui/state";
import { Ago, Time } from "../ui/time";

const pending = (request: HeldRequest) => request.state === WorkState.pending;

export function Requests() {
  const answer = useLoad((o) => api.listRequests({ ended: true }, o), [], [changed.policies.value, every(10)]);
  const [warnings, setWarnings] = useState<string[]>([]);
  const columns = {
    Request: (request: HeldRequest) => <Summary of={request} />,
    "Made by": ({ by, created }: HeldRequest) => (
      <>
        {who(by)}
        <small>
          <Ago at={created} />
        </small>
      </>
    ),
    Status: (request: HeldRequest) => <Status of={request} />,
  };
  const decision = (request: HeldRequest) => <Decision request={request} onCancelled={setWarnings} />;
  return (
    <>
      <Heading title="Requests">Deletions and changes that wait for a delay or for a second person</Heading>
      <Warnings of={warnings} />
      <Answer of={answer}>
        {({ requests }) => (
          <>
            <Card title="Pending requests">
              <Table
                rows={requests.filter(pending)}
                id={({ id }) => id}
                empty="No request is pending."
                columns={may("review") ? { ...columns, Actions: decision } : columns}
              />
            </Card>
            <Card title="Earlier requests">
              <Table
                rows={requests.filter((request) => !pending(request)).toReversed()}
                limit={10}
                id={({ id }) => id}
                empty="No request has ended recently."
                columns={columns}
              />
            </Card>
          </>
        )}
      </Answer>
      <Safeguards />
    </>
  );
}

function Summary({ of: { id, method, summary, details } }: { of: HeldRequest }) {
  return (
    <div class="verbatim">
      <strong>{sentence(inWords(summary))}</strong>
      <small>
        <code>{id}</code> {method !== "SetRetention" && details /* its summary says all */}
      </small>
    </div>
  );
}

function Status({ of: request }: { of: HeldRequest }) {
  const { approvalsMissing: missing, mayApprove, due, repeat } = request;
  if (!pending(request))
    return (
      <div>
        <State of={request.state} /> {request.ended && <Ago at={request.ended} />}
        {request.result && <small>{who(request.result)}</small>}
      </div>
    );
  return (
    <div>
      {missing > 0 && (
        <p>
          Needs {plural(missing, "approval")}
          {missing > mayApprove.length ? ", but too few approvers are left" : ` from: ${mayApprove.join(", ")}`}.
        </p>
      )}
      {missing > mayApprove.length && (
        <Hint text="To turn approvals off after at least 7 days, run `redoubt safeguards set --approvers-lost` as root on a node." />
      )}
      {due && (
        <p>
          {missing ? "Runs no earlier than" : "Runs at"} <Time at={due} />.
        </p>
      )}
      {request.agreedToSkip.length > 0 && <p>Agreed to skip the delay: {request.agreedToSkip.join(", ")}.</p>}
      {repeat && <p>Once it is approved, its author must repeat the action with the same values.</p>}
      {!missing && !due && !repeat && <p>About to run.</p>}
      {(missing > 0 || repeat) && (
        <small>
          Expires <Ago at={request.expires} />
        </small>
      )}
    </div>
  );
}

function Decision({ request, onCancelled }: { request: HeldRequest; onCancelled: (warnings: string[]) => void }) {
  const { id } = request;
  const person = session.value?.person;
  const about = (
    <>
      <Summary of={request} />
      <p>Made by {who(request.by)}.</p>
    </>
  );
  return (
    <div class="row">
      {request.mayApprove.includes(`${person?.role}/${person?.name}`) && (
        <Action
          label="Approve"
          title="Approve this request"
          kind="primary"
          right="review"
          call={() => prepare("approveRequest", { id })}
        >
          {about}
          <p>Someone may have stolen the author's credentials. Ask the author directly before you approve.</p>
        </Action>
      )}
      {request.maySkipDelay.includes(`${person?.role}/${person?.name}`) && (
        <Action label="Skip delay" right="review" call={() => prepare("approveRequest", { id, skipDelay: true })}>
          {about}
          <p>Locked points are kept, even without the delay.</p>
        </Action>
      )}
      <Action
        label="Cancel request"
        right="review"
        run={async (fields) => onCancelled((await api.cancelRequest({ id, reason: text(fields, "reason") })).warnings)}
      >
        {about}
        <p>The request will not be carried out.</p>
        <Field label="Reason" name="reason" placeholder="Optional" />
      </Action>
    </div>
  );
}

function Safeguards() {
  const answer = useLoad((o) => api.getSafeguards({}, o), [], [changed.policies.value]);
  return (
    <Card title="Safeguards">
      <Answer of={answer}>
        {({ delay, approvers }) => (
          <Facts
            of={{
              "Delay of deletions": seconds(delay) ? setting(seconds(delay)) : "None",
              Approvers: approvers.join(", ") || "None: no second person is needed",
            }}
          />
        )}
      </Answer>
      <Hint text="To change them, run `redoubt safeguards set`." />
    </Card>
  );
}

/** Tells the person that their last action was stored as a request, and follows that request. */
export function HeldNotice() {
  useEffect(() => () => (lastHeld.value = undefined), []); // the next person to sign in did not make it
  return (
    <div class="outcome held" aria-live="polite">
      {lastHeld.value && <Held id={lastHeld.value} />}
    </div>
  );
}

function Held({ id }: { id: string }) {
  const request = useLoad((o) => api.listRequests({ id }, o), [id], [changed.policies.value]).value?.requests[0];
  return (
    <section class="notice info heading" aria-label="Your request">
      <div>
        <strong>{request?.ended ? "Your request has ended" : "Not done yet"}:</strong>{" "}
        {request ? inWords(request.summary) : `request ${id} is waiting`}.{request && <Status of={request} />}
      </div>
      <div class="row">
        <a class="button" href="#/requests" onClick={() => (lastHeld.value = undefined)}>
          See the request
        </a>
        <button type="button" onClick={() => (lastHeld.value = undefined)}>
          Hide
        </button>
      </div>
    </section>
  );
}
