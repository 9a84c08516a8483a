package cli

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type pinClient = adminv1connect.PinServiceClient

var pinService = newService(adminv1connect.NewPinServiceClient)

const pinNameUsage = "a name that distinguishes your pins of the same image, such as a cluster or a ticket"

func newPin(a *app) *cobra.Command {
	return implicitCreate{newPinCreate(a)}.attach(group("pin", "Protect images from deletion for a limited time",
		replaces("pin IMAGE", newPinCreate(a)), newPinList(a), newPinDelete(a), newPinKubernetes(a)))
}

func newPinCreate(a *app) *cobra.Command {
	var duration, until string
	req := &adminv1.SetPinRequest{}
	cmd := &cobra.Command{
		Use: "create " + formTag + "|" + formDigest, Short: "Pin an image to protect it from deletion for a limited time",
		Long: "Protect an image from deletion by any user, for up to 400 days. If you specify a tag, its current image is pinned, and\n" +
			"the tag can still move. Pinning again with the same name sets a new expiry time.",
		Example: "  pontoon pin create team/app:v1 --for 30d\n  pontoon pin create team/app@sha256:... --until 2027-03-01 --name audit",
		Args:    rangeArgs(1, 1), PreRunE: nonEmptyFlags("for", "until", "name"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.Ttl, err = parseLifetime(cmd, "pin", duration, until); err != nil {
				return err
			}
			return a.setPin(cmd, args[0], req)
		},
	}
	cmd.Flags().StringVar(&duration, "for", "", "the duration of the pin, such as 30d or 12h")
	cmd.Flags().StringVar(&until, "until", "", "the expiry date or time, in local time unless it includes a time zone")
	cmd.Flags().StringVar(&req.Name, "name", "manual", pinNameUsage)
	return cmd
}

func newPinDelete(a *app) *cobra.Command {
	req := &adminv1.SetPinRequest{}
	cmd := &cobra.Command{
		Use: "delete " + formTag + "|" + formDigest, Aliases: []string{"remove"}, Short: "Delete your pin of an image, or all its pins",
		Example: "  pontoon pin delete team/app:v1\n  pontoon pin delete team/app@sha256:... --all",
		Args:    rangeArgs(1, 1), PreRunE: nonEmptyFlags("name"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if req.GetEndAll() && cmd.Flags().Changed("name") {
				return usageErrorf(cmd, "--all and --name cannot be used together: --all deletes the pins of every name")
			}
			return a.setPin(cmd, args[0], req)
		},
	}
	cmd.Flags().StringVar(&req.Name, "name", "manual", pinNameUsage)
	cmd.Flags().BoolVar(&req.EndAll, "all", false, "delete all users' pins of the image (admins only)")
	return cmd
}

func newPinList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list [PATTERN]", Short: "List active pins",
		Example: "  pontoon pin list 'team/**'",
		Args:    rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.ListPinsRequest{Repositories: optionalArg(args)}
			all, err := streamAll(cmd.Context(), a, pinService, pinClient.ListPins, req)
			if err != nil {
				return err
			}
			return a.show(all, func(w io.Writer) {
				var rows [][]string
				for _, pin := range all.GetPins() {
					rows = append(rows, []string{
						pin.GetRepository() + "@" + pin.GetDigest(),
						pin.GetName(),
						verb.Cell(pin.GetSet().GetBy()),
						a.formatTime(pin.GetUntil()),
					})
				}
				a.writeTable(w, "IMAGE\tNAME\tBY\tUNTIL", rows)
			})
		},
	}
}
