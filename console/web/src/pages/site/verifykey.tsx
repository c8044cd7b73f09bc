// The form that proves a saved recovery key.
import { useId } from "preact/hooks";
import { api } from "../../api";
import { readKey, unwrap } from "../../recoverykey";
import { Action, type Props } from "../../ui/action";
import { described, Field, Labelled, text } from "../../ui/field";

const maxFile = 1 << 20;

/** Returns what the operator still has to know about a key that works. */
async function verify(fields: FormData): Promise<string[]> {
  const file = await (fields.get("file") as File).slice(0, maxFile).text();
  const key = await readKey(`${text(fields, "key")}\n${file}`);
  const { recovery, pending } = await api.getKeys({ thisNode: true });
  const match = [recovery, pending].find((known) => known?.publicKey === key.publicKey);
  if (!match)
    throw new Error(
      `This is not the site's recovery key, which has the fingerprint ${recovery?.fingerprint}. ` +
        "If that key is lost, run this as root on a node: redoubt key rotate --lost",
    );
  const siteKey = await unwrap(key, match.wrapped);
  const { archiveError, warnings } = await api.verifyRecoveryKey({ publicKey: key.publicKey, siteKey });
  if (!archiveError) return warnings;
  return [
    `The key works for the nodes, but is not known to open the archive: ${archiveError}. ` +
      "Keep any previous recovery key, and verify this one again when the archive can be reached",
    ...warnings,
  ];
}

export function VerifyKey({ kind, onVerified }: Pick<Props, "kind"> & { onVerified: (warnings: string[]) => void }) {
  const id = useId();
  const texts = {
    label: "Recovery key",
    help: "Type or paste it from your saved copy. Spaces and case do not matter.",
  };
  return (
    <Action
      label="Verify key"
      title="Verify the recovery key"
      kind={kind}
      command={() => ["key", "verify", "--key", "FILE"]}
      commandNote="FILE is your saved copy of the key."
      run={(fields) => verify(fields).then(onVerified)}
    >
      <p>
        The recovery key was printed once, when the site was created or its keys were rotated. If the nodes lose their
        own keys, nothing else can decrypt your data. Verifying a new key completes its rotation.
      </p>

      <Labelled id={id} {...texts}>
        <textarea
          {...described(id, texts)}
          name="key"
          rows={3}
          placeholder="AGE-SECRET-KEY-1…"
          autofocus
          autocomplete="off"
          autocapitalize="off"
          spellcheck={false}
        />
      </Labelled>
      <Field label="Or the file that has it" name="file" type="file" />
      <p class="hint">The recovery key is used only in this browser. It is neither sent nor stored.</p>
    </Action>
  );
}
