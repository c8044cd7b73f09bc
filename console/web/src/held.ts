// Calls that the site has stored as requests, to be carried out after a delay or an approval.
import { isMessage } from "@bufbuild/protobuf";
import { ConnectError, type Interceptor } from "@connectrpc/connect";
import { signal } from "@preact/signals";
import { ErrorDetailSchema } from "./gen/admin/v1/admin_pb";
import { HeldRequestSchema } from "./gen/admin/v1/requests_pb";

/** The ID of the request that this tab has made last. The shell says what becomes of it. */
export const lastHeld = signal<string>();

/** Returns the ID of the request, if the error says that the call waits for approval. Only its text says so. */
export function awaitedRequest(error: unknown): string | undefined {
  const [detail] = ConnectError.from(error).findDetails(ErrorDetailSchema);
  return detail?.reason === "state" ? /^request (\w+) of .* waits /s.exec(detail.message)?.[1] : undefined;
}

/** Notices every held call, so that no page can forget to. */
export const noticeHeld: Interceptor = (next) => async (request) => {
  try {
    const response = await next(request);
    const { message } = response;
    if ("held" in message && isMessage(message.held, HeldRequestSchema)) lastHeld.value = message.held.id;
    return response;
  } catch (error) {
    lastHeld.value = awaitedRequest(error) ?? lastHeld.peek();
    throw error;
  }
};
