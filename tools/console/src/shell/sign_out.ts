import { endUploads } from "../s3/uploads";
import { endAllSessions } from "../session/session";

const ABORT_MS_MAX = 5000;

/** Ends the sessions of all tabs once the parts of unfinished uploads are removed, or after some seconds. */
export async function signOut(): Promise<void> {
  await new Promise<void>(resolve => {
    const timer = setTimeout(resolve, ABORT_MS_MAX);
    void endUploads().then(() => {
      clearTimeout(timer);
      resolve();
    });
  });
  endAllSessions();
}
