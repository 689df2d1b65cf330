import { Alert, Button, Stack } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { getOwnSsoKeys } from "../../admin/client";
import type { CreatedKey, SsoKeys } from "../../admin/types";
import { EmptyState } from "../../ui/empty_state";
import { formatDate } from "../../ui/format";
import { KeyRound, Plus } from "../../ui/icons";
import { CreateKey, KeyRow } from "./keys";
import { ListSection } from "./list_section";
import { NewKey } from "./new_key";

const QUERY = { queryKey: ["own sso keys"], queryFn: getOwnSsoKeys };

/** The lasting access keys of somebody whom an identity provider has signed in. */
export function OwnSsoKeys() {
  const { data } = useQuery(QUERY);
  const keys = useQuery({ ...QUERY, select: ({ people }: SsoKeys) => people.flatMap(person => person.keys) });
  const [isCreating, setCreating] = useState(false);
  const [created, setCreated] = useState<CreatedKey>();
  const lapses = data?.people[0]?.lapsesUnixMs;
  return (
    <Stack>
      {data && !data.isAllowed && (
        <Alert>
          You cannot create access keys here. An administrator can allow it with <code>bucketsctl key sso allow</code>.
        </Alert>
      )}
      {lapses && <Alert>Your keys stop working on {formatDate(new Date(lapses))}, unless you sign in again.</Alert>}
      <ListSection
        query={keys}
        nouns="access keys"
        columns={["Access key", "Last used", "Ends", "Active", ""]}
        wideColumns={["Last used"]}
        textOf={key => `${key.accessKey} ${key.description}`}
        actions={
          <Button leftSection={<Plus size={16} />} disabled={!data?.isAllowed} onClick={() => setCreating(true)}>
            Create access key
          </Button>
        }
        empty={
          <EmptyState icon={KeyRound} title="You have no access keys">
            A key lets a program work with your permissions, without signing in.
          </EmptyState>
        }
        row={key => <KeyRow key={key.accessKey} info={key} isOwn />}
      />
      {isCreating && <CreateKey isOwn onCreated={setCreated} onClose={() => setCreating(false)} />}
      {created && <NewKey created={created} onClose={() => setCreated(undefined)} />}
    </Stack>
  );
}
