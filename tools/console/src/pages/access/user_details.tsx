import { Button, Stack, Text, Title } from "@mantine/core";
import { useState } from "react";
import { askIdentities } from "../../admin/client";
import { useGroups, useMay, usePolicies, useUsers, useUserUsages } from "../../admin/queries";
import type { CreatedKey, UserInfo } from "../../admin/types";
import { describePolicy } from "../../policy/describe";
import { Simulation } from "../../policy/simulation";
import { ActionModal } from "../../ui/action_modal";
import { Allowed } from "../../ui/allowed";
import { checkUnchanged } from "../../ui/draft";
import { Facts } from "../../ui/facts";
import { formatDate } from "../../ui/format";
import { KeyRound, Trash2 } from "../../ui/icons";
import { LimitsFields } from "../../ui/limits_fields";
import { QuotaFields } from "../../ui/quota_fields";
import { SaveBar } from "../../ui/save_bar";
import { SidePanel } from "../../ui/side_panel";
import { useDraft } from "../../ui/use_draft";
import { ChangeSecret } from "./change_secret";
import { difference, setGroupsOfUser, setPolicies } from "./changes";
import { EndingLinks } from "./ending_links";
import { KeyTable } from "./keys";
import { NamesInput } from "./names_input";
import { confirmOwnLoss, deniesSomething } from "./own_access";

interface UserDetailsProps {
  user: UserInfo;
  onNewKey: (created: CreatedKey) => void;
  onClose: () => void;
}

export function UserDetails({ user, onNewKey, onClose }: UserDetailsProps) {
  const [isRemoving, setRemoving] = useState(false);
  const [isChanging, setChanging] = useState(false);
  const rights = useDraft({ policies: user.policies, groups: user.groups });
  const limits = useDraft(user.limits);
  const policies = usePolicies();
  const groups = useGroups();
  const users = useUsers();
  const { name } = user;
  // Only what was changed here: others may have given or taken rights since.
  const saveRights = async () => {
    const ofPolicies = difference(rights.start.policies, rights.value.policies);
    const ofGroups = difference(rights.start.groups, rights.value.groups);
    const joined = groups.data?.filter(group => ofGroups.added.includes(group.name)) ?? [];
    const gained = [...ofPolicies.added, ...joined.flatMap(group => group.policies)];
    const loses = ofPolicies.removed.length + ofGroups.removed.length > 0 || deniesSomething(gained, policies.data);
    if (loses) confirmOwnLoss({ users: [name] });
    const known = policies.data?.map(policy => policy.name);
    await setPolicies({ user: name }, rights.start.policies, rights.value.policies, known);
    await setGroupsOfUser(name, rights.start.groups, rights.value.groups);
  };
  const saveLimits = async () => {
    const { data } = await users.refetch({ throwOnError: true });
    checkUnchanged(limits.start, data?.find(found => found.name === name)?.limits);
    await askIdentities("limit", { of: { user: name }, limits: limits.value });
  };
  return (
    <SidePanel opened onClose={onClose} size="xl" title={<span className="object-title">{name}</span>}>
      <Stack gap="xl">
        <Facts
          facts={[
            ["ARN", user.arn],
            ["Created", formatDate(new Date(user.createdUnixMs))],
            ["State", user.isEnabled ? "active" : "disabled: its requests are refused"],
          ]}
        />
        {user.accessKeys.includes(name) && (
          <Allowed to="CreateUser">
            <Button
              variant="default"
              leftSection={<KeyRound size={16} />}
              onClick={() => setChanging(true)}
              style={{ alignSelf: "flex-start" }}
            >
              Change password
            </Button>
          </Allowed>
        )}
        <Stack component="section" gap="sm">
          <Title order={2}>Permissions</Title>
          <NamesInput
            label="Policies"
            known={policies}
            describe={describePolicy}
            value={rights.value.policies}
            onChange={value => rights.set({ ...rights.value, policies: value })}
          />
          <NamesInput
            label="Groups"
            description="The user also has the policies of its groups."
            known={groups}
            value={rights.value.groups}
            onChange={value => rights.set({ ...rights.value, groups: value })}
          />
          <SaveBar {...rights} save={saveRights} what="the permissions" />
        </Stack>
        <Allowed to="GetPolicy">
          <section>
            <Title order={2} mb="sm">
              What may {name} do in a bucket?
            </Title>
            <Simulation user={name} />
          </section>
        </Allowed>
        <Allowed to="ListServiceAccounts">
          <section>
            <KeyTable user={name} onNewKey={onNewKey} />
          </section>
        </Allowed>
        <Allowed to="CreateUser">
          <UserQuota user={user} />
          <Stack component="section" gap="sm">
            <div>
              <Title order={2}>Request limits</Title>
              <Text size="sm" c="dimmed">
                For all access keys combined, on each node.
              </Text>
            </div>
            <LimitsFields limits={limits.value} onChange={limits.set} />
            <SaveBar {...limits} save={saveLimits} what="the limits" />
          </Stack>
        </Allowed>
        <Allowed to="DeleteUser">
          <Button
            variant="light"
            color="red"
            leftSection={<Trash2 size={16} />}
            onClick={() => setRemoving(true)}
            style={{ alignSelf: "flex-start" }}
          >
            Remove user
          </Button>
        </Allowed>
      </Stack>
      {isChanging && <ChangeSecret accessKey={name} isPassword onClose={() => setChanging(false)} />}
      {isRemoving && (
        <ActionModal
          title={`Remove the user ${name}?`}
          action="Remove user"
          isDangerous
          onConfirm={() => {
            confirmOwnLoss({ users: [name] });
            return askIdentities("removeUser", { name }).then(onClose);
          }}
          onClose={() => setRemoving(false)}
        >
          <Text size="sm">Its access keys stop working at once. Its objects stay.</Text>
          <EndingLinks of={{ user: name }} />
        </ActionModal>
      )}
    </SidePanel>
  );
}

const NO_USAGE = { quotaUsage: { objects: 0, bytes: 0, uploadBytes: 0, snapshotBytes: 0 } };

function UserQuota({ user }: { user: UserInfo }) {
  const { name } = user;
  const quota = useDraft(user.quota);
  const users = useUsers();
  const usages = useUserUsages(useMay()?.("DataUsageInfo") ?? false).data;
  const usage = usages && (usages.find(found => found.name === name) ?? NO_USAGE).quotaUsage;
  const save = async () => {
    const { data } = await users.refetch({ throwOnError: true });
    checkUnchanged(quota.start, data?.find(found => found.name === name)?.quota);
    await askIdentities("setUserQuota", { name, quota: quota.value });
  };
  return (
    <Stack component="section" gap="sm">
      <div>
        <Title order={2}>Quota</Title>
        <Text size="sm" c="dimmed">
          For all buckets that this user has created, whoever writes to them. An empty field means no limit.
        </Text>
        {usages?.every(found => found.name !== name) && (
          <Text size="sm">
            This user has created no bucket, so a quota here limits nothing yet. To limit what the user writes to
            another bucket, give that bucket a quota.
          </Text>
        )}
      </div>
      <QuotaFields quota={quota.value} usage={usage} onChange={quota.set} />
      <SaveBar {...quota} save={save} what="the quota" />
    </Stack>
  );
}
