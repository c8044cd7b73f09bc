// Encryption at rest and the recovery key. Keys are created and replaced on the command line only.
import { useState } from "preact/hooks";
import { api } from "../../api";
import { bytes, sentence } from "../../format";
import type { GetKeysResponse } from "../../gen/admin/v1/keys_pb";
import { every } from "../../live";
import { useLoad } from "../../load";
import { may } from "../../session";
import { Card, Facts, Table } from "../../ui/layout";
import { Answer, Badge, Hint } from "../../ui/notice";
import { Warnings } from "../../ui/point";
import { Ago } from "../../ui/time";
import { VerifyKey } from "./verifykey";

function nextStep({ encrypt, pending, verified }: GetKeysResponse): string {
  if (pending) return "To finish the rotation, run `redoubt key verify --key FILE` with the new recovery key.";
  if (!encrypt) return "To encrypt the nodes' data, run `redoubt key init` on a node.";
  if (!verified) return "To prove that your copy of the recovery key works, run `redoubt key verify --key FILE`.";
  return "To replace the keys, run `redoubt key rotate --key FILE`.";
}

export function Encryption() {
  const answer = useLoad((o) => api.getKeys({}, o), [], [every(30)]);
  const [warnings, setWarnings] = useState<string[]>([]);
  return (
    <Card
      title="Encryption"
      actions={may("operate") && answer.value?.recovery && <VerifyKey onVerified={setWarnings} />}
    >
      <Warnings of={warnings} />
      <Answer of={answer}>
        {(keys) => (
          <>
            <Facts
              of={{
                "New data": keys.encrypt ? (
                  <Badge tone="good">Encrypted</Badge>
                ) : (
                  <Badge tone="warn">Not encrypted</Badge>
                ),
                "Recovery key's fingerprint": keys.recovery ? (
                  <code class="verbatim">{keys.recovery.fingerprint}</code>
                ) : (
                  "None"
                ),
                "Key last verified":
                  keys.recovery && (keys.verified ? <Ago at={keys.verified} /> : <Badge tone="warn">Never</Badge>),
                "New key's fingerprint": keys.pending && <code class="verbatim">{keys.pending.fingerprint}</code>,
              }}
            />
            <Table
              rows={keys.encrypt ? keys.nodes : []}
              id={({ node }) => node}
              columns={{
                Node: ({ node, problem, hint }) => (
                  <>
                    {node}
                    {problem && <p class="tinted bad">{sentence(problem)}</p>}
                    <Hint text={hint} />
                  </>
                ),
                "With current keys": (node) => (node.answered ? bytes(node.currentBytes) : "–"),
                "With older keys": (node) => (node.answered ? bytes(node.olderBytes) : "–"),
                Unencrypted: (node) => (node.answered ? bytes(node.unencryptedBytes) : "–"),
              }}
            />
            <Hint text={nextStep(keys)} />
          </>
        )}
      </Answer>
    </Card>
  );
}
