import { Button, Checkbox, Group, PasswordInput, Stack, Text, TextInput } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { changeNotificationTarget, getNotificationTargets } from "../../admin/client";
import { useMay } from "../../admin/queries";
import type { NotificationTargetInfo } from "../../admin/types";
import { ActionModal } from "../../ui/action_modal";
import { ErrorNotice } from "../../ui/error_notice";
import { Plus } from "../../ui/icons";
import { Section } from "../../ui/section";
import { useFields } from "../../ui/use_fields";

export function NotificationTargets() {
  const may = useMay();
  const [isAdding, setAdding] = useState(false);
  if (!may?.("ConfigUpdate")) return null;
  return (
    <Section
      title="Targets"
      about="A target is a webhook or a message broker, for all buckets. It gets nothing until a rule names it."
      actions={
        <Button variant="default" leftSection={<Plus size={16} />} onClick={() => setAdding(true)}>
          Add a target
        </Button>
      }
    >
      <TargetList />
      {isAdding && <TargetForm onClose={() => setAdding(false)} />}
    </Section>
  );
}

/** Only administrators may list the targets. */
export function useNotificationTargets() {
  const enabled = useMay()?.("ConfigUpdate") ?? false;
  return useQuery({ queryKey: ["notification targets"], queryFn: getNotificationTargets, enabled });
}

function TargetList() {
  const { data, error } = useNotificationTargets();
  if (!data) return error && <ErrorNotice error={error} what="see the targets" />;
  if (data.length === 0) return <Text size="sm">There is no target yet.</Text>;
  return (
    <Stack component="ul" gap="xs" className="plain-list" style={{ overflowWrap: "anywhere" }}>
      {data.map(target => (
        <Target key={target.name} target={target} />
      ))}
    </Stack>
  );
}

function Target({ target }: { target: NotificationTargetInfo }) {
  const { name, url, isShared, isConfigured, waiting, setAside, failure } = target;
  const [dialog, setDialog] = useState<"change" | "remove">();
  const close = () => setDialog(undefined);
  return (
    <Group component="li" justify="space-between" gap="xs">
      <div style={{ flex: "1 1 16rem" }}>
        <Text size="sm">
          <b>{name}</b>: {url}
        </Text>
        <Text size="sm" c="dimmed">
          Waiting events: {waiting.toLocaleString()}.{isShared && " All accounts may use it."}
          {setAside > 0 && ` Events that it could not store, and that are set aside: ${setAside.toLocaleString()}.`}
          {isConfigured && " It is in the configuration of the nodes."}
        </Text>
        {failure && (
          <Text size="sm" c="red">
            It gets no events: {failure}
          </Text>
        )}
      </div>
      {!isConfigured && (
        <Group gap="xs">
          <Button variant="default" size="xs" aria-label={`Change ${name}`} onClick={() => setDialog("change")}>
            Change
          </Button>
          <Button variant="default" size="xs" aria-label={`Remove ${name}`} onClick={() => setDialog("remove")}>
            Remove
          </Button>
        </Group>
      )}
      {dialog === "change" && <TargetForm present={target} onClose={close} />}
      {dialog === "remove" && (
        <ActionModal
          title={`Remove the target ${name}?`}
          action="Remove"
          isDangerous
          onConfirm={() => changeNotificationTarget({ remove: { name } })}
          onClose={close}
        >
          <Text size="sm">This is possible when no rule names it, and no event waits for it.</Text>
        </ActionModal>
      )}
    </Group>
  );
}

function TargetForm({ present, onClose }: { present?: NotificationTargetInfo; onClose: () => void }) {
  const { values, field } = useFields({ name: present?.name ?? "", url: present?.url ?? "", secretKey: "" });
  const { name, url, secretKey } = values;
  const [isShared, setShared] = useState(present?.isShared ?? false);
  return (
    <ActionModal
      title={present ? `Change the target ${name}` : "Add a target"}
      action={present ? "Change" : "Add"}
      size="lg"
      isDisabled={!name || !url}
      onConfirm={() => changeNotificationTarget({ add: { name, url, token: secretKey || null, isShared } }, !present)}
      onClose={onClose}
    >
      {present ? (
        <Text size="sm">Enter its password or token again. Waiting events go to the new URL.</Text>
      ) : (
        <TextInput label="Name of the target" placeholder="orders" data-autofocus {...field("name")} />
      )}
      <TextInput
        label="URL"
        description="A webhook, kafka://HOST/TOPIC, nats://HOST/SUBJECT, amqp://USER:PASSWORD@HOST?routing_key=QUEUE, redis://HOST?key=KEY, mqtt://HOST?topic=TOPIC or postgres://USER:PASSWORD@HOST/DATABASE?table=TABLE"
        placeholder="https://orders.example.com/hook"
        {...field("url")}
      />
      <PasswordInput label="Token of a webhook (optional)" {...field("secretKey")} />
      <Checkbox
        label="All accounts may use it"
        checked={isShared}
        onChange={event => setShared(event.currentTarget.checked)}
      />
    </ActionModal>
  );
}
