import { Button, Group, PasswordInput, Switch, Table, TextInput } from "@mantine/core";
import { useState } from "react";
import { askIdentities } from "../../admin/client";
import { useGroups, usePolicies, useUsers } from "../../admin/queries";
import type { CreatedKey, UserInfo } from "../../admin/types";
import { describePolicy } from "../../policy/describe";
import { goTo, pageLink, TextLink } from "../../router";
import { ActionModal } from "../../ui/action_modal";
import { Allowed } from "../../ui/allowed";
import { EmptyState } from "../../ui/empty_state";
import { Plus, UserRound, Users as UsersIcon } from "../../ui/icons";
import { useAction } from "../../ui/use_action";
import { disableWithLinks } from "./ending_links";
import { ListSection } from "./list_section";
import { Names } from "./names";
import { NamesInput } from "./names_input";
import { NewKey } from "./new_key";
import { confirmOwnLoss } from "./own_access";
import { useOwnSecret } from "./own_secret";
import { readPassword } from "./password";
import { UserDetails } from "./user_details";

export function Users({ selected }: { selected?: string }) {
  const users = useUsers();
  const [isCreating, setCreating] = useState(false);
  const [created, setCreated] = useState<CreatedKey>();
  const shown = users.data?.find(user => user.name === selected);
  return (
    <>
      <ListSection
        query={users}
        nouns="users"
        columns={["Name", "Policies", "Groups", "Active"]}
        wideColumns={["Groups"]}
        textOf={user => user.name}
        actions={
          <Allowed to="CreateUser">
            <Button leftSection={<Plus size={16} />} onClick={() => setCreating(true)}>
              Create user
            </Button>
          </Allowed>
        }
        empty={
          <EmptyState icon={UsersIcon} title="There are no users yet">
            Create one for each person and each application, so that nobody has to use the root keys.
          </EmptyState>
        }
        row={user => <UserRow key={user.name} user={user} />}
      />
      {isCreating && <CreateUser onCreated={setCreated} onClose={() => setCreating(false)} />}
      {created && <NewKey created={created} onClose={() => setCreated(undefined)} />}
      {shown && (
        <UserDetails
          key={shown.name}
          user={shown}
          onNewKey={setCreated}
          onClose={() => goTo(pageLink(["access", "users"]))}
        />
      )}
    </>
  );
}

function UserRow({ user }: { user: UserInfo }) {
  const enable = useAction({
    mutationFn: async (isEnabled: boolean) => {
      const send = () => askIdentities("enableUser", { name: user.name, isEnabled });
      if (!isEnabled) confirmOwnLoss({ users: [user.name] });
      await (isEnabled ? send() : disableWithLinks({ user: user.name }, send));
    },
  });
  return (
    <Table.Tr>
      <Table.Td>
        <Group gap="sm" wrap="nowrap">
          <UserRound size={18} className="dimmed-icon" />
          <TextLink href={pageLink(["access", "users", user.name])} style={{ fontWeight: 600 }}>
            {user.name}
          </TextLink>
        </Group>
      </Table.Td>
      <Table.Td>
        <Names names={user.policies} />
      </Table.Td>
      <Table.Td className="wide-only">
        <Names names={user.groups} />
      </Table.Td>
      <Table.Td>
        <Switch
          aria-label={`${user.name} is active`}
          checked={user.isEnabled}
          disabled={enable.isPending}
          onChange={event => enable.mutate(event.currentTarget.checked)}
        />
      </Table.Td>
    </Table.Tr>
  );
}

function CreateUser({ onCreated, onClose }: { onCreated: (created: CreatedKey) => void; onClose: () => void }) {
  const [name, setName] = useState("");
  const [policies, setPolicies] = useState<string[]>([]);
  const [groups, setGroups] = useState<string[]>([]);
  const knownPolicies = usePolicies();
  const knownGroups = useGroups();
  const secret = useOwnSecret();
  const [password, setPassword] = useState("");
  const { secretKey, problem } = readPassword(password);
  const create = async () => {
    const user = { name: name.trim(), secretKey, policies, groups };
    const created = await askIdentities("addUser", user, await secret.signer());
    // A password that somebody has chosen is not put on the screen.
    if (!secretKey) onCreated(created);
  };
  return (
    <ActionModal
      title="Create a user"
      action="Create"
      isDisabled={!name.trim() || problem !== undefined || secret.isMissing}
      onConfirm={create}
      onClose={onClose}
    >
      <TextInput
        label="Name"
        description="It is also the first access key."
        value={name}
        onChange={event => setName(event.currentTarget.value)}
        autoComplete="off"
        data-autofocus
      />
      <PasswordInput
        label="Password (optional)"
        description="It is also the secret key for S3. Leave it empty to get a random one."
        error={problem}
        value={password}
        onChange={event => setPassword(event.currentTarget.value)}
        autoComplete="new-password"
      />
      <NamesInput
        label="Policies"
        description="Without one, the user has no permissions."
        known={knownPolicies}
        describe={describePolicy}
        value={policies}
        onChange={setPolicies}
      />
      {Boolean(knownGroups.data?.length) && (
        <NamesInput label="Groups" known={knownGroups} value={groups} onChange={setGroups} />
      )}
      {secret.field}
    </ActionModal>
  );
}
