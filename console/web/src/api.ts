// The admin RPC, at the page's own origin.
import { MethodOptions_IdempotencyLevel } from "@bufbuild/protobuf/wkt";
import { Code, ConnectError, createClient, type Interceptor } from "@connectrpc/connect";
import { errorFromJsonBytes } from "@connectrpc/connect/protocol-connect";
import { createConnectTransport } from "@connectrpc/connect-web";
import { askForConsent } from "./consent";
import { AdminService, ErrorDetailSchema } from "./gen/admin/v1/admin_pb";
import { noticeHeld } from "./held";
import { asShown, readSession } from "./session";

export async function send(input: RequestInfo | URL, init?: RequestInit): Promise<Response> {
  const response = await fetch(input, asShown(init)).catch(() => {
    throw new ConnectError("The node does not respond. Your request may or may not have reached it.", Code.Unavailable);
  });
  if (response.status === 401) void readSession();
  return response;
}

/** Starts a download, and throws the node's refusal. */
export async function openDownload(address: string, signal?: AbortSignal): Promise<Response> {
  const response = await send(address, { signal });
  if (response.ok) return response;
  const fallback = new ConnectError(`The download failed with status ${response.status}.`, Code.Unknown);
  throw errorFromJsonBytes(new Uint8Array(await response.arrayBuffer()), undefined, fallback);
}

let actions = new AbortController();

/** Ends the requests of this tab that change something and are not answered yet. */
export function stopWaiting(): void {
  actions.abort();
  actions = new AbortController();
}

const stoppable: Interceptor = (next) => async (request) => {
  if (request.stream || request.method.idempotency === MethodOptions_IdempotencyLevel.NO_SIDE_EFFECTS)
    return next(request);
  const { signal } = actions;
  try {
    return await next({ ...request, signal: AbortSignal.any([request.signal, signal]) });
  } catch (error) {
    if (!signal.aborted) throw error;
    throw new ConnectError(
      "You stopped waiting. If the operation had already started, it continues: check the page before you try again.",
      Code.Canceled,
    );
  }
};

export const api = createClient(
  AdminService,
  createConnectTransport({
    baseUrl: "/",
    useBinaryFormat: true,
    fetch: send,
    interceptors: [stoppable, noticeHeld, askForConsent],
  }),
);

/** The cause of an error and the way on, in words. */
export function explain(error: unknown): { message: string; hint: string } {
  const refusal = ConnectError.from(error);
  const [detail] = refusal.findDetails(ErrorDetailSchema);
  if (!detail) return { message: refusal.rawMessage, hint: "" };
  if (detail.description) return { message: detail.description, hint: detail.hint };
  const subject = `${detail.op} ${detail.object}`.trim();
  return { message: subject ? `${subject}: ${detail.message}` : detail.message, hint: detail.hint };
}
