import { Button, Group, Switch, Table, Text, TextInput } from "@mantine/core";
import { useState } from "react";
import { askIdentities } from "../../admin/client";
import { useAccounts } from "../../admin/queries";
import type { AccountInfo, CreatedKey } from "../../admin/types";
import { currentSession } from "../../session/session";
import { ActionModal } from "../../ui/action_modal";
import { BytesInput } from "../../ui/bytes_input";
import { CountInput } from "../../ui/count_input";
import { checkUnchanged, hasUnreadableNumber, isSame } from "../../ui/draft";
import { EmptyState } from "../../ui/empty_state";
import { formatBytes, formatCount } from "../../ui/format";
import { Building2, Plus } from "../../ui/icons";
import { LimitsFields } from "../../ui/limits_fields";
import { QuotaMeter } from "../../ui/quota_meter";
import { useAction } from "../../ui/use_action";
import { ListSection } from "./list_section";
import { NewKey } from "./new_key";
import { useOwnSecret } from "./own_secret";

/** Each account has its own users, policies and buckets. */
export function Accounts() {
  const accounts = useAccounts();
  const [isCreating, setCreating] = useState(false);
  const [created, setCreated] = useState<CreatedKey>();
  return (
    <>
      <ListSection
        query={accounts}
        nouns="accounts"
        columns={["Name", "Id", "Users", "Buckets", "Size", "Blocks public access", ""]}
        wideColumns={["Users", "Buckets", "Size"]}
        textOf={account => `${account.name} ${account.id}`}
        actions={
          <Button leftSection={<Plus size={16} />} onClick={() => setCreating(true)}>
            Create account
          </Button>
        }
        empty={<EmptyState icon={Building2} title="There are no accounts" />}
        row={account => <AccountRow key={account.id} account={account} />}
      />
      {isCreating && <CreateAccount onCreated={setCreated} onClose={() => setCreating(false)} />}
      {created && <NewKey created={created} onClose={() => setCreated(undefined)} />}
    </>
  );
}

function AccountRow({ account }: { account: AccountInfo }) {
  const { id, name, usage, quotaUsage } = account;
  const [isRemoving, setRemoving] = useState(false);
  const [isLimiting, setLimiting] = useState(false);
  const block = useAction({
    mutationFn: (isBlocked: boolean) =>
      askIdentities("blockPublicAccess", {
        account: id,
        block: {
          blockPublicAcls: isBlocked,
          ignorePublicAcls: isBlocked,
          blockPublicPolicy: isBlocked,
          restrictPublicBuckets: isBlocked,
        },
      }),
  });
  return (
    <Table.Tr>
      <Table.Td fw={600}>{name}</Table.Td>
      <Table.Td>{id}</Table.Td>
      <Table.Td className="wide-only">{formatCount(account.users)}</Table.Td>
      <Table.Td className="wide-only">{formatCount(account.buckets)}</Table.Td>
      <Table.Td className="wide-only">
        {usage ? formatBytes(usage.bytes) : "unknown"}
        <QuotaMeter quota={limitsOf(account).quota} usage={quotaUsage} />
      </Table.Td>
      <Table.Td>
        <Switch
          aria-label={`Block all public access to buckets of ${name}`}
          checked={Object.values(account.publicAccessBlock).every(Boolean)}
          disabled={block.isPending}
          onChange={event => block.mutate(event.currentTarget.checked)}
        />
      </Table.Td>
      <Table.Td>
        <Group justify="flex-end" gap="xs">
          <Button size="compact-sm" variant="subtle" color="gray" onClick={() => setLimiting(true)}>
            Limits…
          </Button>
          {id !== currentSession().account && (
            <Button size="compact-sm" variant="subtle" color="red" onClick={() => setRemoving(true)}>
              Remove
            </Button>
          )}
        </Group>
        {isLimiting && <AccountLimits account={account} onClose={() => setLimiting(false)} />}
        {isRemoving && (
          <ActionModal
            title={`Remove the account ${name}?`}
            action="Remove account"
            isDangerous
            confirmation={name}
            onConfirm={() => askIdentities("removeAccount", { account: id })}
            onClose={() => setRemoving(false)}
          >
            <Text size="sm">It must have no buckets and no users.</Text>
          </ActionModal>
        )}
      </Table.Td>
    </Table.Tr>
  );
}

function limitsOf({ quotaBytes, quotaObjects, limits }: AccountInfo) {
  return { quota: { bytes: quotaBytes, objects: quotaObjects }, limits };
}

function AccountLimits({ account, onClose }: { account: AccountInfo; onClose: () => void }) {
  const [start] = useState(limitsOf(account));
  const [{ quota, limits }, setLimits] = useState(start);
  const accounts = useAccounts();
  const save = async () => {
    const { data } = await accounts.refetch({ throwOnError: true });
    const present = data?.find(({ id }) => id === account.id);
    checkUnchanged(start, present && limitsOf(present));
    if (!isSame(quota, start.quota)) await askIdentities("setAccountQuota", { account: account.id, ...quota });
    if (!isSame(limits, start.limits)) await askIdentities("limit", { of: { account: account.id }, limits });
  };
  return (
    <ActionModal
      title={`Limits of ${account.name}`}
      action="Save"
      size="lg"
      isDisabled={hasUnreadableNumber({ quota, limits })}
      onConfirm={save}
      onClose={onClose}
    >
      <BytesInput
        label="Size of all buckets together"
        description="If it is reached, uploads are rejected. Deleting always works."
        placeholder="No limit"
        value={quota.bytes}
        onChange={bytes => setLimits({ quota: { ...quota, bytes }, limits })}
      />
      <CountInput
        label="Objects and old versions"
        placeholder="No limit"
        max={Number.MAX_SAFE_INTEGER}
        value={quota.objects}
        onChange={objects => setLimits({ quota: { ...quota, objects }, limits })}
      />
      <Text size="sm" c="dimmed">
        All users of the account combined, on each node:
      </Text>
      <LimitsFields limits={limits} onChange={next => setLimits({ quota, limits: next })} />
    </ActionModal>
  );
}

function CreateAccount({ onCreated, onClose }: { onCreated: (created: CreatedKey) => void; onClose: () => void }) {
  const [name, setName] = useState("");
  const secret = useOwnSecret();
  const create = async () => onCreated(await askIdentities("addAccount", { name: name.trim() }, await secret.signer()));
  return (
    <ActionModal
      title="Create an account"
      action="Create"
      isDisabled={!name.trim() || secret.isMissing}
      onConfirm={create}
      onClose={onClose}
    >
      <Text size="sm">
        For another team or customer, who manages their own users, policies and buckets and cannot see other accounts.
        You get the access key of its root user.
      </Text>
      <TextInput
        label="Name"
        value={name}
        onChange={event => setName(event.currentTarget.value)}
        autoComplete="off"
        data-autofocus
      />
      {secret.field}
    </ActionModal>
  );
}
