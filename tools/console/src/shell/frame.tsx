import { AppShell, Badge, Burger, Group, NavLink, ScrollArea, Text, VisuallyHidden } from "@mantine/core";
import { useDisclosure } from "@mantine/hooks";
import { type ReactNode, useEffect } from "react";
import { useConcernCount, useMay } from "../admin/queries";
import icon from "../icon.svg";
import { pageLink, type Route } from "../router";
import type { Session } from "../session/session";
import { Activity, Archive, Gauge, Globe, HardDrive, type LucideIcon, Radio, ScrollText, Users } from "../ui/icons";
import { AccountMenu } from "./account_menu";
import { UploadStatus } from "./upload_status";

/** `needs`: what users must be allowed to do with the admin API to see the page. */
const PAGES: { segment: string; label: string; icon: LucideIcon; needs?: string }[] = [
  { segment: "", label: "Overview", icon: Gauge },
  { segment: "buckets", label: "Buckets", icon: Archive },
  { segment: "nodes", label: "Nodes and disks", icon: HardDrive, needs: "ServerInfo" },
  { segment: "jobs", label: "Background work", icon: Activity, needs: "ServerInfo" },
  { segment: "sites", label: "Sites", icon: Globe, needs: "SiteReplicationInfo" },
  { segment: "requests", label: "Live requests", icon: Radio, needs: "ServerTrace" },
  { segment: "logs", label: "Logs", icon: ScrollText, needs: "ConsoleLog" },
  { segment: "access", label: "Users and access", icon: Users },
];

interface FrameProps {
  session: Session;
  route: Route;
  children: ReactNode;
}

function ConcernCount() {
  const count = useConcernCount();
  if (count === 0) return null;
  return (
    <Badge size="sm" color="red" variant="light">
      {count}
      <VisuallyHidden> {count === 1 ? "thing needs" : "things need"} attention</VisuallyHidden>
    </Badge>
  );
}

/** Otherwise, the keyboard and screen readers would stay in the navigation. */
function enterPage() {
  scrollTo(0, 0);
  document.getElementById("main")?.focus({ preventScroll: true });
}

/** Navigation, header and uploads around every page. */
export function Frame({ session, route, children }: FrameProps) {
  const [isOpen, { toggle, close }] = useDisclosure();
  const may = useMay();
  // biome-ignore lint/correctness/useExhaustiveDependencies: another page closes the navigation, however it was reached
  useEffect(close, [route]);
  return (
    <AppShell
      layout="alt"
      header={{ height: 56 }}
      navbar={{ width: 240, breakpoint: "sm", collapsed: { mobile: !isOpen } }}
      padding={{ base: "md", sm: "xl" }}
    >
      <button type="button" className="skip-link" onClick={() => document.getElementById("main")?.focus()}>
        Skip to content
      </button>
      <AppShell.Header>
        <Group h="100%" px={{ base: "md", sm: "xl" }} justify="space-between">
          <Burger opened={isOpen} onClick={toggle} hiddenFrom="sm" size="sm" aria-label="Navigation" />
          <Text c="dimmed" size="sm" visibleFrom="sm">
            {location.host}
          </Text>
          <AccountMenu session={session} />
        </Group>
      </AppShell.Header>
      <AppShell.Navbar p="md" data-closed={!isOpen || undefined}>
        <Group justify="space-between" mb="lg" px={4}>
          <Group gap={10}>
            <img src={icon} width={28} height={28} alt="" />
            <Text fw={700} size="lg">
              Buckets
            </Text>
          </Group>
          <Burger opened={isOpen} onClick={toggle} hiddenFrom="sm" size="sm" aria-label="Close navigation" />
        </Group>
        <ScrollArea>
          {PAGES.filter(({ needs }) => !needs || may?.(needs)).map(({ segment, label, icon: Icon }) => (
            <NavLink
              key={segment}
              href={pageLink(segment ? [segment] : [])}
              onClick={enterPage}
              label={label}
              leftSection={<Icon size={18} />}
              rightSection={!segment && <ConcernCount />}
              active={(route.segments[0] ?? "") === segment}
              aria-current={(route.segments[0] ?? "") === segment ? "page" : undefined}
              className="nav-link"
            />
          ))}
        </ScrollArea>
      </AppShell.Navbar>
      <AppShell.Main id="main" tabIndex={-1}>
        <div className="page">{children}</div>
      </AppShell.Main>
      <UploadStatus />
    </AppShell>
  );
}
