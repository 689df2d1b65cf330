import {
  ActionIcon,
  Button,
  Group,
  Menu,
  Text,
  Tooltip,
  useComputedColorScheme,
  useMantineColorScheme,
} from "@mantine/core";
import { lazy, Suspense, useState } from "react";
import { pageLink } from "../router";
import { hasPendingUploads } from "../s3/uploads";
import type { Session } from "../session/session";
import { formatDate } from "../ui/format";
import { ChevronDown, KeyRound, Lock, LogOut, Moon, Sun, SunMoon, UserRound } from "../ui/icons";
import { confirmLeaving } from "../ui/unsaved";
import { signOut } from "./sign_out";

const OwnPassword = lazy(() => import("../pages/access/own_password"));

function askToSignOut() {
  if (hasPendingUploads() && !confirm("This cancels the uploads. Sign out?")) return;
  if (confirmLeaving()) void signOut();
}

export function AccountMenu({ session }: { session: Session }) {
  const { signInKey } = session;
  const [isChanging, setChanging] = useState(false);
  const { setColorScheme } = useMantineColorScheme();
  const scheme = useComputedColorScheme("light");
  const next = scheme === "dark" ? "light" : "dark";
  return (
    <Group gap="xs">
      <Tooltip label={`Use the ${next} theme`}>
        <ActionIcon
          variant="subtle"
          color="gray"
          size="lg"
          onClick={() => setColorScheme(next)}
          aria-label={`Use the ${next} theme`}
        >
          {scheme === "dark" ? <Sun size={18} /> : <Moon size={18} />}
        </ActionIcon>
      </Tooltip>
      <Menu position="bottom-end" width={260}>
        <Menu.Target>
          <Button
            variant="subtle"
            color="gray"
            leftSection={<UserRound size={18} />}
            rightSection={<ChevronDown size={14} />}
          >
            <span className="user-name">{session.userName}</span>
          </Button>
        </Menu.Target>
        <Menu.Dropdown>
          <Menu.Label>
            Account {session.account}
            <Text size="xs">The session ends {formatDate(new Date(session.expiresUnixMs))}.</Text>
          </Menu.Label>
          <Menu.Item component="a" href={pageLink(["access", "own"])} leftSection={<KeyRound size={16} />}>
            Your access keys
          </Menu.Item>
          {signInKey && (
            <Menu.Item leftSection={<Lock size={16} />} onClick={() => setChanging(true)}>
              Change password
            </Menu.Item>
          )}
          <Menu.Item leftSection={<SunMoon size={16} />} onClick={() => setColorScheme("auto")}>
            Follow the theme of the system
          </Menu.Item>
          <Menu.Divider />
          <Menu.Item leftSection={<LogOut size={16} />} onClick={askToSignOut}>
            Sign out
          </Menu.Item>
        </Menu.Dropdown>
      </Menu>
      {isChanging && signInKey && (
        <Suspense>
          <OwnPassword signInKey={signInKey} onClose={() => setChanging(false)} />
        </Suspense>
      )}
    </Group>
  );
}
