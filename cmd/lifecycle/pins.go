package lifecycle

import (
	"cmp"
	"io"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const pinNameUsage = "a name that distinguishes your pins of the same image, such as a cluster or a ticket"

func (p Program) newPin() *cobra.Command {
	return implicitCreate{p.newPinCreate()}.attach(p.Group("pin", "Protect images from deletion for a limited time",
		verb.Replaces("pin IMAGE", p.newPinCreate()), p.newPinList(), p.newPinDelete(), p.newPinKubernetes()))
}

func (p Program) newPinCreate() *cobra.Command {
	var span, until string
	req := &adminv1.SetPinRequest{}
	cmd := &cobra.Command{
		Use: "create " + formTag + "|" + formDigest, Short: "Pin an image to protect it from deletion for a limited time",
		Long: "Protect an image from deletion by any user, for up to 400 days. If you specify a tag, its current image is pinned, and\n" +
			"the tag can still move. Pinning again with the same name sets a new expiry time.",
		Example: "  pontoon pin create team/app:v1 --for 30d\n  pontoon pin create team/app@sha256:... --until 2027-03-01 --name audit",
		Args:    p.rangeArgs(1, 1), PreRunE: p.Filled("for", "until", "name"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.Ttl, err = p.parseLifetime(cmd, "pin", span, until); err != nil {
				return err
			}
			return p.setPin(cmd, args[0], req)
		},
	}
	cmd.Flags().StringVar(&span, "for", "", "the duration of the pin, such as 30d or 12h")
	cmd.Flags().StringVar(&until, "until", "", "the expiry date or time, in local time unless it includes a time zone")
	cmd.Flags().StringVar(&req.Name, "name", "manual", pinNameUsage)
	return cmd
}

func (p Program) parseLifetime(cmd *cobra.Command, noun, span, until string) (*durationpb.Duration, error) {
	if (span == "") == (until == "") {
		return nil, p.Usage(cmd, "a %s needs an end time: use either --for or --until", noun)
	}
	if ttl, err := config.ParseDuration(span); err == nil && ttl > 0 {
		verb.WarnOfMinutes(cmd.ErrOrStderr(), "for", span)
		return durationpb.New(ttl), nil
	}
	if end, ok := verb.ParseTime(until, time.Local); ok && time.Until(end) > 0 {
		return durationpb.New(time.Until(end)), nil
	}
	return nil, p.Usage(cmd, "got %q, expected an end in the future, as in --for 30d or --until 2027-03-01", span+until)
}

func (p Program) setPin(cmd *cobra.Command, image string, req *adminv1.SetPinRequest) error {
	r, err := p.parseReference(cmd, image, formTag, formDigest)
	if err != nil {
		return err
	}
	req.Repository, req.Reference = r.repository, cmp.Or(r.tag, r.digest)
	res, err := call(cmd.Context(), p, (*Client).SetPin, req)
	if err != nil {
		return err
	}
	return p.Show(res, func(w io.Writer) {
		switch pin := res.GetPin(); {
		case req.GetEndAll():
			verb.Say(w, "ended all pins of %s@%s", pin.GetRepository(), pin.GetDigest())
		case req.GetTtl() == nil:
			verb.Say(w, "ended your pin %s of %s@%s", pin.GetName(), pin.GetRepository(), pin.GetDigest())
		default:
			verb.Say(w, "pinned %s@%s as %s until %s", pin.GetRepository(), pin.GetDigest(), pin.GetName(), p.When(pin.GetUntil()))
		}
	})
}

func (p Program) newPinDelete() *cobra.Command {
	req := &adminv1.SetPinRequest{}
	cmd := &cobra.Command{
		Use: "delete " + formTag + "|" + formDigest, Aliases: []string{"remove"}, Short: "Delete your pin of an image, or all its pins",
		Example: "  pontoon pin delete team/app:v1\n  pontoon pin delete team/app@sha256:... --all",
		Args:    p.rangeArgs(1, 1), PreRunE: p.Filled("name"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if req.GetEndAll() && cmd.Flags().Changed("name") {
				return p.Usage(cmd, "--all and --name cannot be used together: --all deletes the pins of every name")
			}
			return p.setPin(cmd, args[0], req)
		},
	}
	cmd.Flags().StringVar(&req.Name, "name", "manual", pinNameUsage)
	cmd.Flags().BoolVar(&req.EndAll, "all", false, "delete all users' pins of the image (admins only)")
	return cmd
}

func (p Program) newPinList() *cobra.Command {
	return &cobra.Command{
		Use: "list [PATTERN]", Short: "List active pins",
		Example: "  pontoon pin list 'team/**'",
		Args:    p.rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			all, err := gather(cmd.Context(), p, (*Client).ListPins, &adminv1.ListPinsRequest{Repositories: optionalArg(args)})
			if err != nil {
				return err
			}
			return p.Show(all, func(w io.Writer) {
				var rows [][]string
				for _, pin := range all.GetPins() {
					rows = append(rows, []string{pin.GetRepository() + "@" + pin.GetDigest(), pin.GetName(), verb.Cell(pin.GetSet().GetBy()), p.When(pin.GetUntil())})
				}
				p.Columns(w, "IMAGE\tNAME\tBY\tUNTIL", rows)
			})
		},
	}
}
