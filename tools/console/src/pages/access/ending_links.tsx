import { Text } from "@mantine/core";
import { notifications } from "@mantine/notifications";
import { useQuery } from "@tanstack/react-query";
import { getLinksOf } from "../../admin/client";

const COUNT_MS_MAX = 3000;

/** The user or the access key that a change ends. */
interface Subject {
  user?: string;
  key?: string;
}

/** Returns how many links of `subject` work, as "1 link" or "3 links". Empty if none works, or the sender may not list them. */
async function countLinks(subject: Subject): Promise<string> {
  const links = await getLinksOf(subject).catch(() => []);
  const count = links.filter(link => link.closedBecause === null).length;
  return count === 0 ? "" : `${count} ${count === 1 ? "link" : "links"}`;
}

/** Says in a dialog how many links stop working with the user or key. */
export function EndingLinks({ of }: { of: Subject }) {
  const { data } = useQuery({ queryKey: ["ending links", of], queryFn: () => countLinks(of), gcTime: 0 });
  if (!data) return null;
  return (
    <Text size="sm" fw={600}>
      This also ends {data} of {of.user ?? of.key}.
    </Text>
  );
}

/** Runs `disable`, which has no dialog, and then says how many links have stopped working. */
export async function disableWithLinks(subject: Subject, disable: () => Promise<unknown>): Promise<void> {
  // A slow count must not keep an administrator from ending access.
  const late = new Promise<string>(resolve => setTimeout(resolve, COUNT_MS_MAX, ""));
  const links = await Promise.race([countLinks(subject), late]);
  await disable();
  const name = subject.user ?? subject.key;
  if (links) notifications.show({ message: `This also stops ${links}, until ${name} is enabled again.` });
}
