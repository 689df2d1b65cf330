import { Badge, Button, Group, Table, Text } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { listLinks, resumeLink, revokeLink, urlOfLink } from "../../admin/client";
import { nameOfLink } from "../../admin/link_names";
import { useMay } from "../../admin/queries";
import type { LinkInfo, LinkState } from "../../admin/types";
import { ActionModal } from "../../ui/action_modal";
import { CopyButton } from "../../ui/copy";
import { EmptyState } from "../../ui/empty_state";
import { formatDate, formatMoment } from "../../ui/format";
import { Share2 } from "../../ui/icons";
import { ListSection } from "./list_section";

const targetOf = (link: LinkInfo) => `${link.bucket}/${link.key}`;

const STATES: Record<LinkState, { label: string; color: string }> = {
  works: { label: "Works", color: "green" },
  suspended: { label: "Suspended", color: "yellow" },
  contentChanged: { label: "Content changed", color: "yellow" },
  ended: { label: "Ended", color: "gray" },
  unknown: { label: "Unknown", color: "gray" },
};

/**
 * The user's links, and for administrators of access keys also the links of others. Only the links of the key that
 * has signed in have a URL.
 */
export function Links() {
  const may = useMay();
  const wantsAll = Boolean(may?.("ListServiceAccounts"));
  const links = useQuery({ queryKey: ["links", wantsAll], queryFn: () => listLinks(wantsAll) });
  const [revoked, setRevoked] = useState<LinkInfo>();
  const [resumed, setResumed] = useState<LinkInfo>();
  return (
    <div className="stacked-table">
      <ListSection
        query={links}
        nouns="links"
        columns={["Leads to", "Created by", "Expires", "State", ""]}
        textOf={link => `${link.name} ${targetOf(link)} ${link.creator} ${link.accessKey ?? ""} ${link.state}`}
        readSearch={nameOfLink}
        actions={null}
        empty={
          <EmptyState icon={Share2} title="There are no links">
            Open a file and choose Share to create one.
          </EmptyState>
        }
        row={link => (
          <LinkRow
            key={link.name}
            link={link}
            onRevoke={() => setRevoked(link)}
            onResume={link.state === "suspended" && may?.("UpdateServiceAccount") ? () => setResumed(link) : undefined}
          />
        )}
      />
      {revoked && (
        <ActionModal
          title="Revoke the link"
          action="Revoke"
          isDangerous
          onConfirm={() => revokeLink(revoked.name)}
          onClose={() => setRevoked(undefined)}
        >
          <Text size="sm">
            The link {revoked.name} to {targetOf(revoked)} stops working at once, for everybody who has it.
          </Text>
        </ActionModal>
      )}
      {resumed && (
        <ActionModal
          title="Resume the link"
          action="Resume"
          onConfirm={() => resumeLink(resumed.name)}
          onClose={() => setResumed(undefined)}
        >
          <Text size="sm">
            A restore has brought back the link to {targetOf(resumed)}. The link may have been revoked after the backup.
            If you resume it, it works again for everybody who has it.
          </Text>
        </ActionModal>
      )}
    </div>
  );
}

function LinkRow({ link, onRevoke, onResume }: { link: LinkInfo; onRevoke: () => void; onResume?: () => void }) {
  const url = urlOfLink(link);
  // A node of version 0.5.0 reports no state.
  const state = STATES[link.state] ?? STATES.unknown;
  return (
    <Table.Tr>
      <Table.Td style={{ overflowWrap: "anywhere" }}>
        {targetOf(link)}
        <Text size="xs" c="dimmed">
          {link.name}, created {formatMoment(new Date(link.createdUnixMs))}
        </Text>
      </Table.Td>
      <Table.Td data-label="Created by" style={{ overflowWrap: "anywhere" }}>
        {link.creator.split(":").slice(5).join(":")}
        {link.accessKey && (
          <Text size="xs" c="dimmed">
            with the key {link.accessKey}
          </Text>
        )}
      </Table.Td>
      <Table.Td data-label="Expires">
        {link.expiresUnixMs === null ? "Never" : formatDate(new Date(link.expiresUnixMs))}
      </Table.Td>
      <Table.Td data-label="State">
        <Badge color={state.color} miw="max-content">
          {state.label}
        </Badge>
        {link.reason && (
          <Text size="xs" c="dimmed">
            {link.reason}
          </Text>
        )}
      </Table.Td>
      <Table.Td>
        <Group gap="xs" justify="flex-end" wrap="nowrap">
          {url && <CopyButton text={url} label="Copy the link" />}
          {onResume && (
            <Button variant="default" size="xs" onClick={onResume}>
              Resume
            </Button>
          )}
          <Button variant="default" size="xs" onClick={onRevoke}>
            Revoke
          </Button>
        </Group>
      </Table.Td>
    </Table.Tr>
  );
}
