import { Badge, Button, Group, Table, Text, TextInput } from "@mantine/core";
import { useState } from "react";
import { askIdentities, createIdentity } from "../../admin/client";
import { useGroups, usePolicies, useUsers } from "../../admin/queries";
import type { GroupInfo } from "../../admin/types";
import { describePolicy } from "../../policy/describe";
import { goTo, pageLink, TextLink } from "../../router";
import { ActionModal } from "../../ui/action_modal";
import { Allowed } from "../../ui/allowed";
import { EmptyState } from "../../ui/empty_state";
import { Plus, Users as UsersIcon } from "../../ui/icons";
import { difference, setPolicies, setUsersOfGroup } from "./changes";
import { ListSection } from "./list_section";
import { Names } from "./names";
import { NamesInput } from "./names_input";
import { confirmOwnLoss, deniesSomething } from "./own_access";

export function Groups({ selected }: { selected?: string }) {
  const groups = useGroups();
  const [isCreating, setCreating] = useState(false);
  const [removed, setRemoved] = useState<GroupInfo>();
  const [enabled, setEnabled] = useState<GroupInfo>();
  const shown = groups.data?.find(group => group.name === selected);
  return (
    <>
      <ListSection
        query={groups}
        nouns="groups"
        columns={["Name", "Users", "Policies", ""]}
        wideColumns={["Policies"]}
        textOf={group => group.name}
        actions={
          <Allowed to="AddUserToGroup">
            <Button leftSection={<Plus size={16} />} onClick={() => setCreating(true)}>
              Create group
            </Button>
          </Allowed>
        }
        empty={
          <EmptyState icon={UsersIcon} title="There are no groups yet">
            All users of a group have its policies. People who sign in with OpenID Connect or LDAP get the policies of
            the groups that their provider names.
          </EmptyState>
        }
        row={group => (
          <Table.Tr key={group.name}>
            <Table.Td>
              <Group gap="sm">
                <TextLink href={pageLink(["access", "groups", group.name])} style={{ fontWeight: 600 }}>
                  {group.name}
                </TextLink>
                {!group.isEnabled && (
                  <Badge size="sm" variant="light" color="gray" title="Its users do not have its policies">
                    disabled
                  </Badge>
                )}
              </Group>
            </Table.Td>
            <Table.Td>
              <Names names={group.users} />
            </Table.Td>
            <Table.Td className="wide-only">
              <Names names={group.policies} />
            </Table.Td>
            <Table.Td>
              <Group justify="flex-end">
                {!group.isEnabled && (
                  <Allowed to="EnableGroup">
                    <Button size="compact-sm" variant="subtle" onClick={() => setEnabled(group)}>
                      Enable
                    </Button>
                  </Allowed>
                )}
                <Allowed to="RemoveUserFromGroup">
                  <Button size="compact-sm" variant="subtle" color="red" onClick={() => setRemoved(group)}>
                    Remove
                  </Button>
                </Allowed>
              </Group>
            </Table.Td>
          </Table.Tr>
        )}
      />
      {isCreating && <GroupDialog onClose={() => setCreating(false)} />}
      {shown && <GroupDialog key={shown.name} group={shown} onClose={() => goTo(pageLink(["access", "groups"]))} />}
      {enabled && (
        <ActionModal
          title={`Enable the group ${enabled.name}?`}
          action="Enable group"
          onConfirm={() => askIdentities("enableGroup", { group: enabled.name })}
          onClose={() => setEnabled(undefined)}
        >
          <Text size="sm">Its users get the policies of the group again.</Text>
        </ActionModal>
      )}
      {removed && (
        <ActionModal
          title={`Remove the group ${removed.name}?`}
          action="Remove group"
          isDangerous
          onConfirm={async () => {
            confirmOwnLoss({ users: removed.users });
            await setUsersOfGroup(removed.name, removed.users, []);
            await askIdentities("removeGroup", { group: removed.name });
          }}
          onClose={() => setRemoved(undefined)}
        >
          <Text size="sm">Its users are kept, but lose the policies of the group.</Text>
        </ActionModal>
      )}
    </>
  );
}

/** Creates a group, or changes one. */
function GroupDialog({ group: present, onClose }: { group?: GroupInfo; onClose: () => void }) {
  // Only what is changed here is saved: others may add and remove users and policies while the dialog is open.
  const [group, setGroup] = useState<Pick<GroupInfo, "name" | "users" | "policies"> | undefined>(present);
  const [name, setName] = useState(group?.name ?? "");
  const [members, setMembers] = useState(group?.users ?? []);
  const [policies, setPolicyNames] = useState(group?.policies ?? []);
  const knownUsers = useUsers();
  const knownPolicies = usePolicies();
  const save = async () => {
    if (group) {
      const { added, removed } = difference(group.policies, policies);
      const moved = difference(group.users, members);
      const denies = (names: string[]) => deniesSomething(names, knownPolicies.data);
      const losers = removed.length > 0 || denies(added) ? group.users : moved.removed;
      confirmOwnLoss({ users: denies(policies) ? [...losers, ...moved.added] : losers });
    } else {
      if (deniesSomething(policies, knownPolicies.data)) confirmOwnLoss({ users: members });
      await createIdentity("addToGroup", { group: name.trim(), users: members });
      // If a policy cannot be attached, the dialog goes on with the group that now exists.
      setGroup({ name: name.trim(), users: members, policies: [] });
    }
    const known = knownPolicies.data?.map(policy => policy.name);
    // First, because it may ask.
    await setPolicies({ group: name.trim() }, group?.policies ?? [], policies, known);
    if (group) await setUsersOfGroup(group.name, group.users, members);
  };
  return (
    <ActionModal
      title={group ? group.name : "Create a group"}
      action={group ? "Save" : "Create"}
      isDisabled={!name.trim()}
      onConfirm={save}
      onClose={onClose}
    >
      {!group && (
        <TextInput
          label="Name"
          value={name}
          onChange={event => setName(event.currentTarget.value)}
          autoComplete="off"
          data-autofocus
        />
      )}
      <NamesInput label="Users" known={knownUsers} value={members} onChange={setMembers} />
      <NamesInput
        label="Policies"
        known={knownPolicies}
        describe={describePolicy}
        value={policies}
        onChange={setPolicyNames}
      />
    </ActionModal>
  );
}
