import { Center, Loader } from "@mantine/core";
import { type ComponentType, type LazyExoticComponent, lazy, Suspense, useEffect } from "react";
import { type Route, useRoute } from "../router";
import { hasPendingUploads, stopUploads } from "../s3/uploads";
import { endSession, type Session, useSession } from "../session/session";
import { queryClient } from "../ui/queries";
import { Frame } from "./frame";
import { PageBoundary } from "./page_boundary";
import { SignIn } from "./sign_in";

const pages: Record<string, LazyExoticComponent<ComponentType<{ route: Route }>>> = {
  "": lazy(() => import("../pages/overview/overview")),
  nodes: lazy(() => import("../pages/nodes/nodes")),
  jobs: lazy(() => import("../pages/jobs/jobs")),
  sites: lazy(() => import("../pages/sites/sites")),
  buckets: lazy(() => import("../pages/buckets/buckets")),
  requests: lazy(() => import("../pages/requests/requests")),
  logs: lazy(() => import("../pages/logs/logs")),
  access: lazy(() => import("../pages/access/access")),
};
const NotFound = lazy(() => import("../pages/not_found"));

export function App() {
  const session = useSession();
  const route = useRoute();
  useSessionEnd(session);
  if (!session) return <SignIn />;
  const Shown = pages[route.segments[0] ?? ""] ?? NotFound;
  return (
    <Frame session={session} route={route}>
      <PageBoundary route={route}>
        <Suspense
          fallback={
            <Center h={240}>
              <Loader role="status" aria-label="Loading" />
            </Center>
          }
        >
          <Shown route={route} />
        </Suspense>
      </PageBoundary>
    </Frame>
  );
}

/** Signs out when the temporary credentials expire, and forgets all answers and uploads with the session. */
function useSessionEnd(session: Session | undefined) {
  useEffect(() => {
    if (!session) {
      queryClient.clear();
      stopUploads();
      return;
    }
    const timer = setTimeout(
      () =>
        endSession(
          `Your session has ended${hasPendingUploads() ? ", and uploads were stopped: choose the files again to continue" : ""}. Sign in again.`,
        ),
      session.expiresUnixMs - Date.now(),
    );
    return () => clearTimeout(timer);
  }, [session]);
}
