// How a call accepts its consequences. The daemon works them out, and the console only shows them.
// A call accepts the IDs that the operator has seen and nothing else, so what has changed since is refused.
import { Code, ConnectError, type Interceptor } from "@connectrpc/connect";
import { signal } from "@preact/signals";
import { ErrorDetailSchema } from "./gen/admin/v1/admin_pb";
import type { Consequence } from "./gen/admin/v1/consent_pb";

const acceptHeader = "Redoubt-Accept";

/** Returns the headers of a call that accepts these consequences, in addition to those that `headers` accept. */
export function accepting(shown: Consequence[], headers?: Headers): Headers {
  const out = new Headers(headers);
  for (const { id } of shown) out.append(acceptHeader, id);
  return out;
}

/** A call that the daemon has refused, because it has not accepted these consequences. */
export interface Refusal {
  key: symbol;
  /** Such as "cancel the failover of shop". */
  operation: string;
  consequences: Consequence[];
  answer: (accepted: boolean) => void;
}

/** The refusals that wait for the operator. The shell asks about the first. */
export const refusals = signal<Refusal[]>([]);

function ask(operation: string, consequences: Consequence[], abort: AbortSignal): Promise<boolean> {
  return new Promise((resolve) => {
    const key = Symbol();
    function answer(accepted: boolean) {
      refusals.value = refusals.value.filter((other) => other.key !== key);
      resolve(accepted);
    }
    abort.addEventListener("abort", () => answer(false));
    refusals.value = [...refusals.value, { key, operation, consequences, answer }];
  });
}

/** Asks about every call that is refused for its consequences, and repeats it if the operator accepts them. */
export const askForConsent: Interceptor = (next) => async (request) => {
  for (let { header } = request; ;) {
    try {
      return await next({ ...request, header });
    } catch (error) {
      const [detail] = ConnectError.from(error).findDetails(ErrorDetailSchema);
      if (!detail?.consequences.length) throw error;
      if (!(await ask(`${detail.op} ${detail.object}`.trim(), detail.consequences, request.signal)))
        throw new ConnectError(
          "The operation was not carried out, because you did not accept its consequences.",
          Code.Canceled,
        );
      header = accepting(detail.consequences, header);
    }
  }
};
