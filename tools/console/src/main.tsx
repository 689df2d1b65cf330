import "@mantine/core/styles.css";
import "@mantine/notifications/styles.css";
import "./style.css";
import { MantineProvider } from "@mantine/core";
import { Notifications } from "@mantine/notifications";
import { QueryClientProvider } from "@tanstack/react-query";
import { createRoot } from "react-dom/client";
import { findPathPrefix } from "./aws/endpoint";
import { isBackFromProvider } from "./session/sign_in";
import { connectTabs, stopAskingTabs } from "./session/tabs";
import { App } from "./shell/app";
import { theme } from "./theme";
import { queryClient } from "./ui/queries";
import { ignoreRepeatedClicks } from "./ui/use_action";

connectTabs();
ignoreRepeatedClicks();
if (isBackFromProvider()) stopAskingTabs();
const root = document.getElementById("root");
if (!root) throw new Error("index.html has no #root");
const app = (
  <MantineProvider theme={theme} defaultColorScheme="auto">
    <QueryClientProvider client={queryClient}>
      <Notifications position="bottom-center" autoClose={3500} />
      <App />
    </QueryClientProvider>
  </MantineProvider>
);
findPathPrefix().then(
  () => createRoot(root).render(app),
  error => root.replaceChildren(`The console cannot start. Reload this page to try again. ${error}`),
);
