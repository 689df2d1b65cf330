import {
  ActionIcon,
  Badge,
  Button,
  Group,
  PasswordInput,
  Select,
  SimpleGrid,
  Skeleton,
  Switch,
  Table,
  Text,
  TextInput,
  Title,
  Tooltip,
  VisuallyHidden,
} from "@mantine/core";
import { useState } from "react";
import { askIdentities } from "../../admin/client";
import { useKeys, useUsers } from "../../admin/queries";
import type { CreatedKey, KeyInfo } from "../../admin/types";
import { isJson } from "../../policy/check";
import { examplePolicy, useExampleBucket } from "../../policy/examples";
import { PolicyEditor } from "../../policy/policy_editor";
import { pageLink, TextLink } from "../../router";
import { ActionModal } from "../../ui/action_modal";
import { Allowed } from "../../ui/allowed";
import { EmptyState } from "../../ui/empty_state";
import { ErrorNotice } from "../../ui/error_notice";
import { problemOf } from "../../ui/errors";
import { formatDate } from "../../ui/format";
import { KeyRound, Pencil, Plus, Trash2 } from "../../ui/icons";
import { useAction } from "../../ui/use_action";
import { ChangeSecret } from "./change_secret";
import { disableWithLinks, EndingLinks } from "./ending_links";
import { ListSection } from "./list_section";
import { NewKey } from "./new_key";
import { confirmOwnLoss } from "./own_access";
import { useOwnSecret } from "./own_secret";
import { People, usePeople } from "./people";

export function Keys() {
  const keys = useKeys();
  const people = usePeople();
  const names = new Set(people.map(person => person.name));
  const [isCreating, setCreating] = useState(false);
  const [created, setCreated] = useState<CreatedKey>();
  return (
    <>
      <ListSection
        query={keys}
        nouns="access keys"
        columns={["Access key", "User", "Created", "Last used", "Ends", "Active", ""]}
        wideColumns={["Created", "Last used", "Ends"]}
        textOf={key => `${key.accessKey} ${key.user} ${key.description}`}
        actions={
          <Allowed to="CreateServiceAccount">
            <Button leftSection={<Plus size={16} />} onClick={() => setCreating(true)}>
              Create access key
            </Button>
          </Allowed>
        }
        empty={
          <EmptyState icon={KeyRound} title="There are no access keys yet">
            Each user gets one when it is created.
          </EmptyState>
        }
        row={key => <KeyRow key={key.accessKey} info={key} hasUser isOfPerson={names.has(key.user ?? "")} />}
      />
      {people.length > 0 && <People people={people} />}
      {isCreating && <CreateKey onCreated={setCreated} onClose={() => setCreating(false)} />}
      {created && <NewKey created={created} onClose={() => setCreated(undefined)} />}
    </>
  );
}

/** The access keys of one user. */
export function KeyTable({ user, onNewKey }: { user: string; onNewKey: (created: CreatedKey) => void }) {
  const keys = useKeys();
  const [isCreating, setCreating] = useState(false);
  return (
    <>
      <Group justify="space-between" mb="xs">
        <Title order={2}>Access keys</Title>
        <Allowed to="CreateServiceAccount">
          <Button size="compact-sm" variant="light" leftSection={<Plus size={14} />} onClick={() => setCreating(true)}>
            Create access key
          </Button>
        </Allowed>
      </Group>
      {keys.error && <ErrorNotice error={keys.error} what="see the access keys" />}
      {keys.isPending && <Skeleton h={60} />}
      <Table.ScrollContainer minWidth={300}>
        <Table>
          <Table.Thead>
            <Table.Tr>
              <Table.Th>Access key</Table.Th>
              <Table.Th className="wide-only">Last used</Table.Th>
              <Table.Th>Ends</Table.Th>
              <Table.Th>Active</Table.Th>
              <Table.Th>
                <VisuallyHidden>Actions</VisuallyHidden>
              </Table.Th>
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {keys.data
              ?.filter(key => key.user === user)
              .map(key => (
                <KeyRow key={key.accessKey} info={key} />
              ))}
          </Table.Tbody>
        </Table>
      </Table.ScrollContainer>
      {isCreating && <CreateKey user={user} onCreated={onNewKey} onClose={() => setCreating(false)} />}
    </>
  );
}

interface KeyRowProps {
  info: KeyInfo;
  hasUser?: boolean;
  /** Its owner comes from an identity provider, and has no page. */
  isOfPerson?: boolean;
  /** Its owner needs no permission to change it. */
  isOwn?: boolean;
}

export function KeyRow({ info, hasUser, isOfPerson, isOwn }: KeyRowProps) {
  const { accessKey, user, description, policy } = info;
  const [isRemoving, setRemoving] = useState(false);
  const [isChanging, setChanging] = useState(false);
  const isPassword = accessKey === user;
  const enable = useAction({
    mutationFn: async (isEnabled: boolean) => {
      const send = () => askIdentities("enableKey", { accessKey, isEnabled });
      if (!isEnabled) confirmOwnLoss({ accessKey });
      await (isEnabled ? send() : disableWithLinks({ key: accessKey }, send));
    },
  });
  return (
    <Table.Tr>
      <Table.Td>
        <Text size="sm" ff="monospace" style={{ overflowWrap: "anywhere" }}>
          {accessKey}
        </Text>
        <Text size="xs" c="dimmed">
          {[description, policy && "limited by a policy"].filter(Boolean).join(", ")}
        </Text>
      </Table.Td>
      {hasUser && (
        <Table.Td style={{ overflowWrap: "anywhere" }}>
          {user && !isOfPerson ? (
            <TextLink href={pageLink(["access", "users", user])}>{user}</TextLink>
          ) : (
            (user ?? "root")
          )}
        </Table.Td>
      )}
      {hasUser && (
        <Table.Td className="wide-only" style={{ whiteSpace: "nowrap" }}>
          {formatDate(new Date(info.createdUnixMs))}
        </Table.Td>
      )}
      <Table.Td className="wide-only" style={{ whiteSpace: "nowrap" }}>
        {info.lastUsedUnixMs === null ? "–" : formatDate(new Date(info.lastUsedUnixMs))}
      </Table.Td>
      <Table.Td className={hasUser ? "wide-only" : undefined} style={{ whiteSpace: "nowrap" }}>
        {info.expiresUnixMs === null ? "never" : formatDate(new Date(info.expiresUnixMs))}
      </Table.Td>
      <Table.Td>
        {info.isExpired || info.isUserDisabled ? (
          <Badge variant="light" miw="max-content" color="gray">
            {info.isExpired ? "expired" : "user disabled"}
          </Badge>
        ) : (
          <Switch
            aria-label={`${accessKey} is active`}
            checked={info.isEnabled}
            disabled={enable.isPending}
            onChange={event => enable.mutate(event.currentTarget.checked)}
          />
        )}
      </Table.Td>
      <Table.Td w={90} ta="right" style={{ whiteSpace: "nowrap" }}>
        <Allowed to={isPassword ? "CreateUser" : "UpdateServiceAccount"} anyway={isOwn}>
          <Tooltip label="Change the secret key">
            <ActionIcon
              variant="subtle"
              color="gray"
              aria-label={`Change the secret key of ${accessKey}`}
              onClick={() => setChanging(true)}
            >
              <Pencil size={16} />
            </ActionIcon>
          </Tooltip>
        </Allowed>
        {isChanging && (
          <ChangeSecret accessKey={accessKey} isPassword={isPassword} onClose={() => setChanging(false)} />
        )}
        <Allowed to="RemoveServiceAccount" anyway={isOwn}>
          <Tooltip label="Remove">
            <ActionIcon
              variant="subtle"
              color="red"
              aria-label={`Remove ${accessKey}`}
              onClick={() => setRemoving(true)}
            >
              <Trash2 size={16} />
            </ActionIcon>
          </Tooltip>
        </Allowed>
        {isRemoving && (
          <ActionModal
            title={`Remove the access key ${accessKey}?`}
            action="Remove"
            isDangerous
            onConfirm={() => {
              confirmOwnLoss({ accessKey });
              return askIdentities("removeKey", { accessKey });
            }}
            onClose={() => setRemoving(false)}
          >
            <Text size="sm">
              Programs that use it are rejected immediately, even with temporary credentials created with it.
            </Text>
            <EndingLinks of={{ key: accessKey }} />
          </ActionModal>
        )}
      </Table.Td>
    </Table.Tr>
  );
}

interface CreateKeyProps {
  /** Chosen in the dialog if undefined. */
  user?: string;
  /** For the person whom an identity provider has signed in, instead of a user. */
  isOwn?: boolean;
  onCreated: (created: CreatedKey) => void;
  onClose: () => void;
}

export function CreateKey({ user: fixedUser, isOwn, onCreated, onClose }: CreateKeyProps) {
  const [user, setUser] = useState(fixedUser ?? null);
  const [description, setDescription] = useState("");
  const [end, setEnd] = useState("");
  const [policy, setPolicy] = useState<string>();
  const [given, setGiven] = useState<{ accessKey: string; secretKey: string }>();
  const secret = useOwnSecret();
  const create = async () => {
    const expiresUnixMs = end ? new Date(end).getTime() : undefined;
    const trimmed = given && { accessKey: given.accessKey.trim(), secretKey: given.secretKey.trim() };
    const key = { user: user ?? undefined, description, policy, expiresUnixMs, ...trimmed };
    onCreated(await askIdentities("addKey", key, await secret.signer()));
  };
  const isWrong = (policy !== undefined && !isJson(policy)) || (given && !(given.accessKey && given.secretKey));
  return (
    <ActionModal
      title={fixedUser ? `Create an access key for ${fixedUser}` : "Create an access key"}
      action="Create"
      size="lg"
      isDisabled={!(user || isOwn) || isWrong || secret.isMissing}
      onConfirm={create}
      onClose={onClose}
    >
      {!fixedUser && !isOwn && <UserSelect value={user} onChange={setUser} />}
      <TextInput
        label="What it is for"
        placeholder="Nightly backup"
        value={description}
        onChange={event => setDescription(event.currentTarget.value)}
      />
      <TextInput
        type="datetime-local"
        label="Ends"
        description="Optional"
        value={end}
        onChange={event => setEnd(event.currentTarget.value)}
      />
      <KeyPolicyField policy={policy} onChange={setPolicy} />
      <Switch
        label="Use keys from another system"
        description="So that programs do not have to be changed when they move here."
        checked={given !== undefined}
        onChange={event => setGiven(event.currentTarget.checked ? { accessKey: "", secretKey: "" } : undefined)}
      />
      {given && (
        <SimpleGrid cols={{ base: 1, sm: 2 }}>
          <TextInput
            label="Access key"
            value={given.accessKey}
            onChange={event => setGiven({ ...given, accessKey: event.currentTarget.value })}
            autoComplete="off"
          />
          <PasswordInput
            label="Secret key"
            value={given.secretKey}
            onChange={event => setGiven({ ...given, secretKey: event.currentTarget.value })}
            autoComplete="new-password"
          />
        </SimpleGrid>
      )}
      {secret.field}
    </ActionModal>
  );
}

/** `policy` is undefined for a key that is not limited. */
export function KeyPolicyField({ policy, onChange }: { policy?: string; onChange: (policy?: string) => void }) {
  const bucket = useExampleBucket();
  return (
    <>
      <Switch
        label="Limit it with a policy"
        description="The key then only has permissions that both the user and this policy allow."
        checked={policy !== undefined}
        onChange={event => onChange(event.currentTarget.checked ? examplePolicy(bucket, ["s3:GetObject"]) : undefined)}
      />
      {policy !== undefined && <PolicyEditor label="Policy" text={policy} kind="identity" onChange={onChange} />}
    </>
  );
}

function UserSelect(props: { value: string | null; onChange: (user: string | null) => void }) {
  const users = useUsers();
  const names = users.data?.map(({ name }) => name) ?? [];
  return <Select label="User" data={names} error={problemOf(users)} searchable {...props} />;
}
