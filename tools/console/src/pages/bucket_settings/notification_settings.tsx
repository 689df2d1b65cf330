import { Checkbox, NativeSelect, SimpleGrid, Stack, Switch, Text, TextInput } from "@mantine/core";
import {
  arnOf,
  EVENTS,
  getNotifications,
  type NotificationRule,
  setNotifications,
  targetOf,
} from "../../s3/notifications";
import { NotificationTargets, useNotificationTargets } from "./notification_targets";
import { RuleList } from "./rule_list";
import { RuleScope } from "./rule_scope";
import { Setting } from "./setting";

const NEW_NOTIFICATION: NotificationRule = { kind: 0, arn: "", events: ["s3:ObjectCreated:*"], prefix: "", suffix: "" };
const LABELS: Record<string, string> = {
  "s3:ObjectCreated:*": "Objects are created or overwritten",
  "s3:ObjectRemoved:*": "Objects are deleted",
  "s3:LifecycleExpiration:*": "Lifecycle rules delete objects",
  "s3:ObjectTagging:*": "Tags change",
  "s3:ObjectAcl:Put": "Access control lists change",
  "s3:ObjectAccessed:*": "Objects are read",
};

export function NotificationSettings({ bucket }: { bucket: string }) {
  return (
    <Stack>
      <Rules bucket={bucket} />
      <NotificationTargets />
    </Stack>
  );
}

function Rules({ bucket }: { bucket: string }) {
  return (
    <Setting
      bucket={bucket}
      title="Notifications"
      about="Webhooks and message brokers get a message when something happens to objects. Administrators add them as targets."
      what="the notifications"
      load={getNotifications}
      save={setNotifications}
      isValid={({ rules }) => rules.every(rule => rule.arn && rule.events.length)}
    >
      {({ rules, hasFeed }, set) => (
        <>
          <Switch
            label="Change feed"
            description="Record for seven days what happens to objects, for programs that follow the bucket."
            checked={hasFeed}
            onChange={event => set({ rules, hasFeed: event.currentTarget.checked })}
          />
          <RuleList
            rules={rules}
            onChange={next => set({ rules: next, hasFeed })}
            newRule={NEW_NOTIFICATION}
            empty={<Text size="sm">There are no notifications.</Text>}
          >
            {(rule, setRule) => (
              <>
                <SimpleGrid cols={{ base: 1, sm: 3 }}>
                  <TargetField
                    value={targetOf(rule.arn)}
                    onChange={target => setRule({ ...rule, arn: target && arnOf(target) })}
                  />
                  <TextInput
                    label="Names begin with"
                    placeholder="Anything"
                    value={rule.prefix}
                    onChange={event => setRule({ ...rule, prefix: event.currentTarget.value })}
                  />
                  <TextInput
                    label="Names end with"
                    placeholder="Anything"
                    value={rule.suffix}
                    onChange={event => setRule({ ...rule, suffix: event.currentTarget.value })}
                  />
                </SimpleGrid>
                <RuleScope rule={rule} />
                <Checkbox.Group
                  label="Send a message when"
                  value={rule.events}
                  onChange={events => setRule({ ...rule, events })}
                >
                  <Stack gap="xs" mt={6}>
                    {[...new Set([...EVENTS, ...rule.events])].map(event => (
                      <Checkbox key={event} value={event} label={LABELS[event] ?? event} />
                    ))}
                  </Stack>
                </Checkbox.Group>
              </>
            )}
          </RuleList>
        </>
      )}
    </Setting>
  );
}

/** A list of the targets. Those who may not see the targets type the name. */
function TargetField({ value, onChange }: { value: string; onChange: (target: string) => void }) {
  const names = useNotificationTargets().data?.map(target => target.name);
  const field = {
    label: "Name of the target",
    value,
    onChange: (event: { currentTarget: { value: string } }) => onChange(event.currentTarget.value.trim()),
  };
  if (!names) return <TextInput {...field} placeholder="orders" />;
  const none = { value: "", label: names.length > 0 ? "Choose a target" : "First add a target below" };
  return <NativeSelect {...field} data={[none, ...new Set([...names, value].filter(Boolean))]} />;
}
