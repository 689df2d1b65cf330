import type { ReactNode } from "react";
import { useMay } from "../admin/queries";

/** Shows something only to users who may do this with the admin API, such as `CreateUser`, or who may `anyway`. */
export function Allowed({ to, anyway, children }: { to: string; anyway?: boolean; children: ReactNode }) {
  return useMay()?.(to) || anyway ? children : null;
}
