import { Button, Group, Stack, Switch, Text, Title } from "@mantine/core";
import { useState } from "react";
import { isJson } from "../../policy/check";
import { describeLockout } from "../../policy/lockout";
import { formatPolicy, PolicyEditor } from "../../policy/policy_editor";
import { Simulation } from "../../policy/simulation";
import { canChangeStatements, hasDenial, hasStatement, toggleStatement } from "../../policy/statements";
import { getText, putDocument } from "../../s3/documents";
import { getPublicBlock, setPublicBlock } from "../../s3/protection";
import { currentSession } from "../../session/session";
import { ActionModal } from "../../ui/action_modal";
import { Allowed } from "../../ui/allowed";
import { Setting } from "./setting";

export function AccessSettings({ bucket }: { bucket: string }) {
  return (
    <Stack>
      <Setting
        bucket={bucket}
        title="Public access"
        about="While it is blocked, neither a bucket policy nor an access control list can allow access for everybody."
        what="the block of public access"
        load={getPublicBlock}
        save={(name, value) => setPublicBlock(name, value === "all")}
      >
        {(value, set) => (
          <Switch
            label={value === "some" ? "Block all public access (a part is blocked now)" : "Block all public access"}
            checked={value === "all"}
            onChange={event => set(event.currentTarget.checked ? "all" : "none")}
          />
        )}
      </Setting>
      <Setting
        bucket={bucket}
        title="Bucket policy"
        about="Allows or denies access to this bucket, in addition to the policies of users and groups."
        what="the bucket policy"
        load={async name => formatPolicy((await getText(name, "policy")) ?? "")}
        save={(name, text) => putDocument(name, "policy", text.trim() ? text : undefined)}
        warn={describeLockout}
        isValid={text => !text.trim() || isJson(text)}
      >
        {(text, set) => (
          <>
            <PolicyEditor label="Bucket policy" text={text} kind={{ bucket }} onChange={set} />
            <StatementButtons bucket={bucket} text={text} onChange={set} />
            <Allowed to="GetPolicy">
              <section>
                <Title order={3} size="sm" mb={4}>
                  What may this user do here?
                </Title>
                <Text size="sm" c="dimmed" mb="xs">
                  Choose a user. The server evaluates the policy as it is shown above, saved or not.
                </Text>
                <Simulation bucket={bucket} draft={isJson(text) ? { bucket: text } : undefined} />
              </section>
            </Allowed>
          </>
        )}
      </Setting>
    </Stack>
  );
}

interface StatementButtonsProps {
  bucket: string;
  text: string;
  onChange: (text: string) => void;
}

/** Each example adds or removes its own statement. Removing the whole policy needs a confirmation if that would drop a denial. */
function StatementButtons({ bucket, text, onChange }: StatementButtonsProps) {
  const [isAsking, setAsking] = useState(false);
  return (
    <Group gap="xs">
      <Text size="sm" c="dimmed">
        Add or remove a statement:
      </Text>
      {Object.entries(examplesFor(bucket)).map(([label, statement]) => {
        const isPresent = hasStatement(text, statement);
        return (
          <Button
            key={label}
            size="compact-sm"
            variant={isPresent ? "filled" : "light"}
            aria-pressed={isPresent}
            disabled={!canChangeStatements(text)}
            onClick={() => onChange(toggleStatement(text, statement))}
          >
            {label}
          </Button>
        );
      })}
      {text.trim() && (
        <Button
          size="compact-sm"
          variant="subtle"
          color="gray"
          onClick={() => (hasDenial(text) ? setAsking(true) : onChange(""))}
        >
          No policy
        </Button>
      )}
      {isAsking && (
        <ActionModal
          title="Remove the whole policy?"
          action="Remove all statements"
          onConfirm={async () => onChange("")}
          onClose={() => setAsking(false)}
        >
          <Text size="sm">
            The policy denies some access. Without the policy, users and groups get that access if their own policies
            allow it.
          </Text>
        </ActionModal>
      )}
    </Group>
  );
}

function examplesFor(bucket: string) {
  const [all, objects] = [`arn:aws:s3:::${bucket}`, `arn:aws:s3:::${bucket}/*`];
  return {
    "Everybody may read": { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: objects },
    "One user may read and list": {
      Effect: "Allow",
      Principal: { AWS: `arn:aws:iam::${currentSession().account}:user/alice` },
      Action: ["s3:GetObject", "s3:ListBucket"],
      Resource: [all, objects],
    },
    "Only from one network": {
      Effect: "Deny",
      Principal: "*",
      Action: "s3:*",
      Resource: [all, objects],
      Condition: { NotIpAddress: { "aws:SourceIp": "10.0.0.0/8" } },
    },
  };
}
