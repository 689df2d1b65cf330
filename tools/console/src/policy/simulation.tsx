import { Alert, Autocomplete, Button, Group, Select, Stack, Table, Text, TextInput } from "@mantine/core";
import { useDebouncedValue } from "@mantine/hooks";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { askIdentities } from "../admin/client";
import { forgetAccessReports, useUsers } from "../admin/queries";
import type { AccessAnswer, AccessCheck, PolicyDraft } from "../admin/types";
import { useBuckets } from "../s3/queries";
import { ErrorNotice } from "../ui/error_notice";
import { problemOf } from "../ui/errors";
import { Check, CircleQuestionMark, X } from "../ui/icons";
import { type Question, questionsAbout } from "./questions";

/** Other actions than the usual ones. */
const ACTIONS = [
  "s3:GetObjectVersion",
  "s3:GetBucketPolicy",
  "s3:PutBucketVersioning",
  "s3:PutObjectRetention",
  "s3:CreateBucket",
  "admin:ServerInfo",
  "admin:CreateUser",
];

/** After the last change of a policy, until the server is asked about it. */
const TYPING_MS = 500;

interface Asked {
  user: string;
  questions: Question[];
  /** Makes each press of “Check” a new request. */
  atMs: number;
}

interface SimulationProps {
  user?: string;
  bucket?: string;
  /** A policy while it is typed. The answers follow it. */
  draft?: PolicyDraft;
}

/**
 * Asks the server what a user may do in a bucket, and which statement decides. The user, or the bucket, can be fixed. With the draft of a
 * policy for users it is about somebody who has only this one.
 */
export function Simulation({ user: fixedUser, bucket, draft }: SimulationProps) {
  const isOfPolicy = draft !== undefined && "identity" in draft;
  const users = useUsers(!fixedUser && !isOfPolicy);
  const buckets = useBuckets(!bucket);
  const [user, setUser] = useState(fixedUser ?? "");
  const [where, setWhere] = useState(bucket ?? "");
  const [action, setAction] = useState("");
  const [asked, setAsked] = useState<Asked>();
  const [typed] = useDebouncedValue(draft, TYPING_MS);
  const simulation = useQuery({
    queryKey: ["simulation", asked, typed],
    queryFn: async () => {
      const { user, questions } = asked as Asked;
      const decide = async ({ action, resource }: Question) =>
        askIdentities("check", { user: isOfPolicy ? undefined : user, action, resource, draft: typed });
      const decisions = await Promise.all(questions.map(decide));
      return questions.map((question, index) => ({ ...question, ...(decisions[index] as AccessCheck) }));
    },
    enabled: asked !== undefined,
    retry: false,
    gcTime: 0,
    // While somebody types, the answers must not vanish and come back.
    placeholderData: (before, query) => (query?.queryKey[1] === asked ? before : undefined),
  });
  const change = (apply: () => void) => {
    setAsked(undefined);
    apply();
  };
  return (
    <form
      onSubmit={event => {
        event.preventDefault();
        const questions = action ? [{ label: action, action, resource: where.trim() }] : questionsAbout(where);
        setAsked({ user, questions, atMs: Date.now() });
        void forgetAccessReports();
      }}
    >
      <Group align="flex-end" gap="sm" mb="sm">
        {!fixedUser && !isOfPolicy && (
          <Select
            label="User"
            data={users.data?.map(({ name }) => name) ?? []}
            error={problemOf(users)}
            value={user}
            onChange={value => change(() => setUser(value ?? ""))}
            searchable
            flex="1 1 9rem"
          />
        )}
        {bucket ? (
          <TextInput
            label="Bucket, folder or object"
            value={where}
            onChange={event => {
              const { value } = event.currentTarget;
              change(() => setWhere(value));
            }}
            flex="1 1 11rem"
          />
        ) : (
          <Autocomplete
            label="Bucket, folder or object"
            placeholder={`${buckets.data?.[0]?.name ?? "bucket"}/folder/file`}
            data={buckets.data?.map(({ name }) => name) ?? []}
            value={where}
            onChange={value => change(() => setWhere(value))}
            flex="1 1 11rem"
          />
        )}
        <Autocomplete
          label="Action"
          placeholder="The usual ones"
          data={ACTIONS}
          value={action}
          onChange={value => change(() => setAction(value))}
          flex="1 1 11rem"
        />
        <Button
          type="submit"
          variant="light"
          loading={simulation.isLoading}
          disabled={(!user && !isOfPolicy) || (!where.trim() && !action)}
        >
          Check
        </Button>
      </Group>
      {simulation.error && <ErrorNotice error={simulation.error} what="check this" />}
      {asked && !simulation.error && simulation.data && (
        <Answers who={isOfPolicy ? "whoever has this policy" : asked.user} answers={simulation.data} />
      )}
    </form>
  );
}

const LOOKS = {
  yes: { word: "Yes", color: "green", className: "allowed", Icon: Check },
  no: { word: "No", color: "red", className: "refused", Icon: X },
  depends: { word: "Depends", color: "yellow", className: "depends", Icon: CircleQuestionMark },
};

function Answers({ who, answers }: { who: string; answers: (Question & AccessCheck)[] }) {
  const [only] = answers;
  if (answers.length === 1 && only) {
    const { color, Icon } = LOOKS[only.answer];
    const title = {
      yes: `Yes, ${who} may do this`,
      no: `No, ${who} may not do this`,
      depends: `It depends whether ${who} may do this`,
    }[only.answer];
    return (
      <Alert role="status" color={color} icon={<Icon size={18} />} title={title}>
        <Reason check={only} size="sm" />
      </Alert>
    );
  }
  return (
    <Table verticalSpacing={6} aria-label={`What ${who} may do`}>
      <Table.Tbody>
        {answers.map(check => (
          <Table.Tr key={check.action}>
            <Table.Td w={104}>
              <Mark answer={check.answer} />
            </Table.Td>
            <Table.Td>
              <Text size="sm" fw={600}>
                {check.label}
              </Text>
              <Reason check={check} size="xs" color="dimmed" />
            </Table.Td>
          </Table.Tr>
        ))}
      </Table.Tbody>
    </Table>
  );
}

function Reason({ check, size, color }: { check: AccessCheck; size: string; color?: string }) {
  const cases = check.cases.map(({ resource, by, limits }) => [`${resource} by ${by}`, ...limits].join("; "));
  return (
    <Stack gap={2} style={{ overflowWrap: "anywhere" }}>
      {[cases.length > 0 ? `${check.reason}:` : check.reason, ...new Set(cases)].map(line => (
        <Text key={line} size={size} c={color}>
          {line}
        </Text>
      ))}
    </Stack>
  );
}

function Mark({ answer }: { answer: AccessAnswer }) {
  const { word, className, Icon } = LOOKS[answer];
  return (
    <Group gap={4} wrap="nowrap" className={className}>
      <Icon size={16} aria-hidden="true" />
      <Text size="sm" fw={600}>
        {word}
      </Text>
    </Group>
  );
}
