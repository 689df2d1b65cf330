import { Badge, Button, Group, Table, Text } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import type { CreatedKey } from "../../admin/types";
import {
  createOwnKey,
  enableOwnKey,
  lastUseOfOwnKey,
  listOwnKeys,
  type OwnKey,
  removeOwnKey,
} from "../../session/own_keys";
import { currentSession } from "../../session/session";
import { ActionModal } from "../../ui/action_modal";
import { EmptyState } from "../../ui/empty_state";
import { formatDate } from "../../ui/format";
import { KeyRound, Plus } from "../../ui/icons";
import { unlessRefused } from "../../ui/queries";
import { ChangeSecret } from "./change_secret";
import { ListSection } from "./list_section";
import { NewKey } from "./new_key";
import { useOwnSecret } from "./own_secret";
import { OwnSsoKeys } from "./own_sso_keys";

type Change = { create: true } | { enable: OwnKey } | { disable: OwnKey } | { remove: OwnKey };

/** For every user, also without any other right to manage users. */
export function OwnKeys() {
  const { signInKey } = currentSession();
  const keys = useQuery({ queryKey: ["own keys"], queryFn: listOwnKeys, enabled: Boolean(signInKey) });
  const [change, setChange] = useState<Change>();
  const [created, setCreated] = useState<CreatedKey>();
  if (!signInKey) return <OwnSsoKeys />;
  return (
    <>
      <ListSection
        query={keys}
        nouns="access keys"
        columns={["Access key", "State", "Created", "Last used", ""]}
        wideColumns={["Created", "Last used"]}
        textOf={key => key.accessKey}
        actions={
          <Button leftSection={<Plus size={16} />} onClick={() => setChange({ create: true })}>
            Create access key
          </Button>
        }
        empty={
          <EmptyState icon={KeyRound} title="You have no other access keys">
            Create one for each program, so that you can replace each one separately.
          </EmptyState>
        }
        row={key => (
          <KeyRow key={key.accessKey} info={key} isSignInKey={key.accessKey === signInKey} onChange={setChange} />
        )}
      />
      {change && <ChangeDialog change={change} onCreated={setCreated} onClose={() => setChange(undefined)} />}
      {created && <NewKey created={created} onClose={() => setCreated(undefined)} />}
    </>
  );
}

interface KeyRowProps {
  info: OwnKey;
  isSignInKey: boolean;
  onChange: (change: Change) => void;
}

function KeyRow({ info, isSignInKey, onChange }: KeyRowProps) {
  const { accessKey, isEnabled, created } = info;
  const [isChanging, setChanging] = useState(false);
  const isPassword = accessKey === currentSession().userName;
  return (
    <Table.Tr>
      <Table.Td>
        <Text size="sm" ff="monospace" style={{ overflowWrap: "anywhere" }}>
          {accessKey}
        </Text>
        {isSignInKey && (
          <Text size="xs" c="dimmed">
            You signed in with it
          </Text>
        )}
      </Table.Td>
      <Table.Td>
        <Badge variant="light" color={isEnabled ? "green" : "gray"}>
          {isEnabled ? "active" : "disabled"}
        </Badge>
      </Table.Td>
      <Table.Td className="wide-only" style={{ whiteSpace: "nowrap" }}>
        {formatDate(created)}
      </Table.Td>
      <Table.Td className="wide-only" style={{ whiteSpace: "nowrap" }}>
        <LastUse accessKey={accessKey} />
      </Table.Td>
      <Table.Td>
        <Group justify="flex-end" gap="xs" wrap="nowrap">
          {(isSignInKey || !isPassword) && (
            <Button
              size="compact-sm"
              variant="subtle"
              color="gray"
              aria-label={`Change the secret key of ${accessKey}`}
              onClick={() => setChanging(true)}
            >
              New secret
            </Button>
          )}
          <Button
            size="compact-sm"
            variant="subtle"
            color="gray"
            aria-label={`${isEnabled ? "Disable" : "Enable"} ${accessKey}`}
            onClick={() => onChange(isEnabled ? { disable: info } : { enable: info })}
          >
            {isEnabled ? "Disable" : "Enable"}
          </Button>
          <Button
            size="compact-sm"
            variant="subtle"
            color="red"
            aria-label={`Delete ${accessKey}`}
            onClick={() => onChange({ remove: info })}
          >
            Delete
          </Button>
        </Group>
        {isChanging && (
          <ChangeSecret accessKey={accessKey} isPassword={isPassword} onClose={() => setChanging(false)} />
        )}
      </Table.Td>
    </Table.Tr>
  );
}

/** A policy may deny this alone. The list is still useful then. */
function LastUse({ accessKey }: { accessKey: string }) {
  const { data } = useQuery({
    queryKey: ["last use", accessKey],
    queryFn: () => lastUseOfOwnKey(accessKey),
    // Each key has a request of its own, and nodes report uses once an hour.
    refetchInterval: unlessRefused(600_000),
  });
  return data === null ? "–" : data && formatDate(data);
}

const REFUSED = "Programs that use it are rejected immediately, even with temporary credentials created with it.";

interface ChangeDialogProps {
  change: Change;
  onCreated: (created: CreatedKey) => void;
  onClose: () => void;
}

function ChangeDialog({ change, onCreated, onClose }: ChangeDialogProps) {
  const { userName, account, signInKey } = currentSession();
  const secret = useOwnSecret();
  const { title, action, explanation, key } = textsOf(change);
  const perform = async () => {
    const signer = await secret.signer();
    if (!signer) return;
    if ("create" in change) onCreated({ account, user: userName, ...(await createOwnKey(signer)) });
    else if ("remove" in change) await removeOwnKey(signer, change.remove.accessKey);
    else if ("enable" in change) await enableOwnKey(signer, change.enable.accessKey, true);
    else await enableOwnKey(signer, change.disable.accessKey, false);
  };
  const endsSession = key === signInKey && !("enable" in change);
  return (
    <ActionModal
      title={title}
      action={action}
      isDangerous={"remove" in change}
      isDisabled={secret.isMissing}
      onConfirm={perform}
      onClose={onClose}
    >
      <Text size="sm">
        {explanation}
        {endsSession && " You signed in with this key, so your session ends, too."}
      </Text>
      {secret.field}
    </ActionModal>
  );
}

function textsOf(change: Change): { title: string; action: string; explanation: string; key?: string } {
  if ("create" in change) {
    const explanation = "It has all of your permissions until you disable or delete it.";
    return { title: "Create an access key", action: "Create", explanation };
  }
  if ("remove" in change) {
    const key = change.remove.accessKey;
    return { title: `Delete the access key ${key}?`, action: "Delete", explanation: REFUSED, key };
  }
  if ("disable" in change) {
    const key = change.disable.accessKey;
    return { title: `Disable the access key ${key}?`, action: "Disable", explanation: REFUSED, key };
  }
  const key = change.enable.accessKey;
  return { title: `Enable the access key ${key}?`, action: "Enable", explanation: "Programs can use it again.", key };
}
