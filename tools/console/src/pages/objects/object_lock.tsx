import { Button, Checkbox, Group, SegmentedControl, Stack, Switch, Text, TextInput, Title } from "@mantine/core";
import { useState } from "react";
import type { ObjectName } from "../../s3/names";
import { type ObjectHead, type Retention, setLegalHold, setRetention } from "../../s3/objects";
import { ActionModal } from "../../ui/action_modal";
import { ErrorNotice } from "../../ui/error_notice";
import { formatDate } from "../../ui/format";
import { useAction } from "../../ui/use_action";

/** Retention and legal hold. The bucket needs object lock for both. */
export function ObjectLock({ name, head }: { name: ObjectName; head: ObjectHead }) {
  const hold = useAction({ mutationFn: (isHeld: boolean) => setLegalHold(name, isHeld), meta: { showsError: true } });
  return (
    <Stack gap="xl">
      <Stack gap="sm">
        <Title order={2}>Legal hold</Title>
        <Switch
          label="Nobody can delete this version until the hold is removed"
          checked={head.hasLegalHold}
          disabled={hold.isPending}
          onChange={event => hold.mutate(event.currentTarget.checked)}
        />
        {hold.error && <ErrorNotice error={hold.error} what="change the legal hold" />}
      </Stack>
      <RetentionForm name={name} present={head.retention} />
    </Stack>
  );
}

function RetentionForm({ name, present }: { name: ObjectName; present?: Retention }) {
  const [mode, setMode] = useState<Retention["mode"]>(present?.mode ?? "GOVERNANCE");
  const [date, setDate] = useState("");
  const [bypassesGovernance, setBypass] = useState(false);
  const [isAsking, setAsking] = useState(false);
  const save = useAction({
    mutationFn: () => setRetention(name, { mode, until: new Date(date) }, bypassesGovernance),
    meta: { showsError: true, done: "The version is protected." },
  });
  return (
    <Stack gap="sm">
      <Title order={2}>Retention</Title>
      <Text size="sm">
        {present
          ? `This version is protected until ${formatDate(present.until)}, in ${present.mode.toLowerCase()} mode.`
          : "This version has no retention period."}
      </Text>
      <SegmentedControl
        aria-label="Mode"
        value={mode}
        onChange={value => setMode(value as Retention["mode"])}
        data={[
          { value: "GOVERNANCE", label: "Governance" },
          { value: "COMPLIANCE", label: "Compliance" },
        ]}
      />
      <Text size="sm" c="dimmed">
        {mode === "GOVERNANCE"
          ? "Users with a special permission can shorten or end it."
          : "Nobody can shorten or end it, not even the root user."}
      </Text>
      <Group align="flex-end" gap="sm">
        <TextInput
          type="datetime-local"
          label="Protected until"
          value={date}
          onChange={event => setDate(event.currentTarget.value)}
        />
        <Button
          onClick={() => (mode === "COMPLIANCE" ? setAsking(true) : save.mutate())}
          disabled={!date}
          loading={save.isPending}
        >
          Protect
        </Button>
      </Group>
      {present?.mode === "GOVERNANCE" && (
        <Checkbox
          label="Replace a longer protection in governance mode"
          checked={bypassesGovernance}
          onChange={event => setBypass(event.currentTarget.checked)}
        />
      )}
      {save.error && <ErrorNotice error={save.error} what="protect this version" />}
      {isAsking && (
        <ActionModal
          title="Protect this version?"
          action="Protect"
          isDangerous
          onConfirm={() => save.mutateAsync()}
          onClose={() => setAsking(false)}
        >
          <Text size="sm">
            Nobody can delete this version before {formatDate(new Date(date))}, and nobody can change that.
          </Text>
        </ActionModal>
      )}
    </Stack>
  );
}
