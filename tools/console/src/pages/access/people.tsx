import { Button, Table, Text, VisuallyHidden } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { getSsoKeys, revokeSsoKeys } from "../../admin/client";
import type { SsoPerson } from "../../admin/types";
import { ActionModal } from "../../ui/action_modal";
import { Allowed } from "../../ui/allowed";
import { formatDate } from "../../ui/format";
import { unlessRefused } from "../../ui/queries";
import { Section } from "../../ui/section";
import { useFirst } from "../../ui/use_first";

const ROWS_SHOWN = 200;

/** Those from OpenID Connect or LDAP who have access keys. Other accounts than the default one are refused, and have none. */
export function usePeople(): SsoPerson[] {
  const query = useQuery({ queryKey: ["sso keys"], queryFn: getSsoKeys, refetchInterval: unlessRefused(60_000) });
  return query.data?.people ?? [];
}

export function People({ people }: { people: SsoPerson[] }) {
  const [revoked, setRevoked] = useState<SsoPerson>();
  const { first, more } = useFirst(people, ROWS_SHOWN, "people");
  return (
    <Section
      mt="lg"
      title="People with single sign-on"
      about="The keys of LDAP users follow the directory. With OpenID Connect, only a sign-in updates them, so revoke the keys of anybody who leaves before the keys lapse."
    >
      <Table.ScrollContainer minWidth={300}>
        <Table>
          <Table.Thead>
            <Table.Tr>
              <Table.Th>Person</Table.Th>
              <Table.Th>Keys</Table.Th>
              <Table.Th className="wide-only">Rights from</Table.Th>
              <Table.Th>
                <VisuallyHidden>Actions</VisuallyHidden>
              </Table.Th>
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {first.map(person => (
              <Table.Tr key={person.keys[0]?.accessKey}>
                <Table.Td style={{ overflowWrap: "anywhere" }}>
                  <Text size="sm">{person.knownAs}</Text>
                  <Text size="xs" c="dimmed">
                    {person.name}
                  </Text>
                </Table.Td>
                <Table.Td>{person.keys.length}</Table.Td>
                <Table.Td className="wide-only">{formatDate(new Date(person.updatedUnixMs))}</Table.Td>
                <Table.Td ta="right">
                  <Allowed to="RemoveServiceAccount">
                    <Button
                      size="compact-sm"
                      variant="subtle"
                      color="red"
                      aria-label={`Revoke all keys of ${person.knownAs}`}
                      onClick={() => setRevoked(person)}
                    >
                      Revoke all
                    </Button>
                  </Allowed>
                </Table.Td>
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      </Table.ScrollContainer>
      {more}
      {revoked && (
        <ActionModal
          title={`Revoke all keys of ${revoked.knownAs}?`}
          action="Revoke"
          isDangerous
          onConfirm={() => revokeSsoKeys(revoked.name)}
          onClose={() => setRevoked(undefined)}
        >
          <Text size="sm">
            The keys and sessions of this person stop working immediately. New keys need a new sign-in.
          </Text>
        </ActionModal>
      )}
    </Section>
  );
}
