import { endUploads } from "../s3/uploads";
import { currentSession, endAllSessions, endAtServer, explainSignOut } from "../session/session";
import { formatDate } from "../ui/format";

const ABORT_MS_MAX = 5000;

/** Ends the sessions of all tabs once the parts of unfinished uploads are removed, or after some seconds. */
export async function signOut(): Promise<void> {
  const session = currentSession();
  await new Promise<void>(resolve => {
    const timer = setTimeout(resolve, ABORT_MS_MAX);
    void endUploads().then(() => {
      clearTimeout(timer);
      resolve();
    });
  });
  // The tabs forget the session first, so that none of their requests fails because the session has ended.
  endAllSessions();
  try {
    await endAtServer(session);
  } catch (error) {
    const until = formatDate(new Date(session.expiresUnixMs));
    const why = error instanceof Error ? error.message : String(error);
    explainSignOut(`This browser has signed out, but the session and its links may work until ${until}: ${why}`);
  }
}
