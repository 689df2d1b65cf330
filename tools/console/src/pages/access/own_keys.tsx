import { Badge, Button, Group, Modal, Table, Text } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import type { CreatedKey } from "../../admin/types";
import { formatPolicy, PolicyEditor } from "../../policy/policy_editor";
import { enableOwnKey, lastUseOfOwnKey, listOwnKeys, type OwnKey, removeOwnKey } from "../../session/own_keys";
import { currentSession } from "../../session/session";
import { ActionModal } from "../../ui/action_modal";
import { EmptyState } from "../../ui/empty_state";
import { formatDate } from "../../ui/format";
import { KeyRound, Plus } from "../../ui/icons";
import { unlessRefused } from "../../ui/queries";
import { ChangeSecret } from "./change_secret";
import { CreateOwnKey } from "./create_own_key";
import { EndingLinks } from "./ending_links";
import { ListSection } from "./list_section";
import { NewKey } from "./new_key";
import { useOwnSecret } from "./own_secret";
import { OwnSsoKeys } from "./own_sso_keys";

type Change = { enable: OwnKey } | { disable: OwnKey } | { remove: OwnKey };

/** For every user, also without any other right to manage users. */
export function OwnKeys() {
  const { signInKey } = currentSession();
  const keys = useQuery({ queryKey: ["own keys"], queryFn: listOwnKeys, enabled: Boolean(signInKey) });
  const [change, setChange] = useState<Change>();
  const [isCreating, setCreating] = useState(false);
  const [created, setCreated] = useState<CreatedKey>();
  if (!signInKey) return <OwnSsoKeys />;
  return (
    <div className="stacked-table">
      <ListSection
        query={keys}
        nouns="access keys"
        columns={["Access key", "State", "Created", "Last used", ""]}
        textOf={key => `${key.accessKey} ${key.name}`}
        actions={
          <Button leftSection={<Plus size={16} />} onClick={() => setCreating(true)}>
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
      {isCreating && <CreateOwnKey onCreated={setCreated} onClose={() => setCreating(false)} />}
      {change && <ChangeDialog change={change} onClose={() => setChange(undefined)} />}
      {created && <NewKey created={created} onClose={() => setCreated(undefined)} />}
    </div>
  );
}

interface KeyRowProps {
  info: OwnKey;
  isSignInKey: boolean;
  onChange: (change: Change) => void;
}

function KeyRow({ info, isSignInKey, onChange }: KeyRowProps) {
  const { accessKey, isEnabled, isExpired, created, name, expires, policy } = info;
  const [isChanging, setChanging] = useState(false);
  const isPassword = accessKey === currentSession().userName;
  return (
    <Table.Tr px="md">
      <Table.Td>
        {name && (
          <Text size="sm" fw={600} style={{ overflowWrap: "anywhere" }}>
            {name}
          </Text>
        )}
        <Text size="sm" ff="monospace" style={{ overflowWrap: "anywhere" }}>
          {accessKey}
        </Text>
        {expires && (
          <Text size="xs" c="dimmed">
            {isExpired ? "Ended" : "Ends"} {formatDate(expires)}
          </Text>
        )}
        {policy && <KeyPolicy accessKey={accessKey} policy={policy} />}
        {isSignInKey && (
          <Text size="xs" c="dimmed">
            You signed in with it
          </Text>
        )}
      </Table.Td>
      <Table.Td>
        <Badge variant="light" miw="max-content" color={isEnabled && !isExpired ? "green" : "gray"}>
          {isExpired ? "expired" : isEnabled ? "active" : "disabled"}
        </Badge>
      </Table.Td>
      <Table.Td data-label="Created" style={{ whiteSpace: "nowrap" }}>
        {formatDate(created)}
      </Table.Td>
      <Table.Td data-label="Last used" style={{ whiteSpace: "nowrap" }}>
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

function KeyPolicy({ accessKey, policy }: { accessKey: string; policy: string }) {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <Button size="compact-xs" variant="light" onClick={() => setOpen(true)}>
        Limited by a policy
      </Button>
      <Modal opened={isOpen} onClose={() => setOpen(false)} title={`The policy of ${accessKey}`} size="lg">
        <PolicyEditor label="Policy" text={formatPolicy(policy)} kind="identity" />
      </Modal>
    </>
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
  onClose: () => void;
}

function ChangeDialog({ change, onClose }: ChangeDialogProps) {
  const { signInKey } = currentSession();
  const secret = useOwnSecret();
  const { title, action, explanation, key } = textsOf(change);
  const perform = async () => {
    const signer = await secret.signer();
    if (!signer) return;
    if ("remove" in change) await removeOwnKey(signer, change.remove.accessKey);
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
      {!("enable" in change) && <EndingLinks of={{ key }} />}
      {secret.field}
    </ActionModal>
  );
}

function textsOf(change: Change): { title: string; action: string; explanation: string; key: string } {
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
