package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/internal/pod"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// podPinner holds the state of one run of `pin kubernetes`.
type podPinner struct {
	app            *app
	census         pod.Census
	name, duration string
	dryRun         bool
}

func newPinKubernetes(a *app) *cobra.Command {
	pinner := &podPinner{app: a}
	cmd := &cobra.Command{
		Use: "kubernetes [-]", Short: "Pin the images that the pods of a Kubernetes cluster use",
		Long: "Pin the images from this registry that Kubernetes pods are running or waiting for. " +
			"With -, the pod list is read from standard input.\n" +
			"Otherwise, run the command in a pod whose service account can list pods in all namespaces.\n\n" +
			"Run it at a much shorter interval than --for. Pins of images that are no longer used expire automatically. A missing image\n" +
			"causes a warning. Exit codes: 1 some pins were rejected, and the others were created; 3 no pod uses any of the hosts.",
		Example: "  kubectl get pods -A -o json | pontoon pin kubernetes - --host registry.example.com\n" +
			"  pontoon --registry registry.example.com pin kubernetes --name production",
		Args: rangeArgs(0, 1), PreRunE: nonEmptyFlags("host", "name", "for"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ttl, err := parseLifetime(cmd, "pin", pinner.duration, "")
			if err := cmp.Or(err, pinner.collectHosts(cmd)); err != nil {
				return err
			}
			if err := pinner.findImages(cmd, optionalArg(args)); err != nil {
				return err
			}
			return pinner.pinAll(cmd, ttl)
		},
	}
	cmd.Flags().StringSliceVar(&pinner.census.Hosts, "host", nil,
		"a `HOST[:PORT]` that pods use for this registry, in addition to --registry (repeatable)")
	cmd.Flags().StringVar(&pinner.duration, "for", "7d", "the duration of the pins")
	cmd.Flags().StringVar(&pinner.name, "name", "kubernetes", pinNameUsage)
	cmd.Flags().BoolVar(&pinner.dryRun, "dry-run", false, "list the images without contacting the registry")
	return cmd
}

func (p *podPinner) collectHosts(cmd *cobra.Command) error {
	if registry := cmd.Flag("registry").Value.String(); registry != "" {
		p.census.Hosts = append(p.census.Hosts, path.Base(registry)) // remove the scheme
	}
	invalidHost := func(h string) bool { return h == "" || strings.ContainsAny(h, "/ ") }
	if len(p.census.Hosts) == 0 || slices.ContainsFunc(p.census.Hosts, invalidHost) {
		return usageErrorf(cmd, "--host or --registry is required, with the HOST[:PORT] that pods use in their image names")
	}
	return nil
}

func (p *podPinner) findImages(cmd *cobra.Command, source string) error {
	switch {
	case source == "-":
		if err := p.census.Read(yamlfile.UTF8(cmd.InOrStdin())); err != nil {
			return usageErrorf(cmd, "standard input is not the output of `kubectl get pods -A -o json`: %v", err)
		}
		return nil
	case source != "" || p.app.getenv("KUBERNETES_SERVICE_HOST") == "":
		return usageErrorf(cmd, "not running in a pod: use -, and pass the output of `kubectl get pods -A -o json` on standard input")
	}
	return p.census.Ask(cmd.Context(), p.app.getenv)
}

// pinAll pins all images. A problem with one image does not stop it, because anyone who creates a pod can name any image.
func (p *podPinner) pinAll(cmd *cobra.Command, ttl *durationpb.Duration) (failure error) {
	images, all, rejected := p.census.Images(), &adminv1.ListPinsResponse{}, 0
	if len(images) == 0 {
		err := fmt.Errorf("no image of %s is from %s: use --host to add other names of this registry",
			verb.Count(p.census.Pods, "pod"), verb.Cell(p.census.Hosts...))
		return connect.NewError(connect.CodeNotFound, err)
	}
	pinned := map[string]bool{}
	for _, image := range images {
		pin, err := p.pinOne(cmd.Context(), image, ttl)
		if err == nil {
			if name := imageName(pin.GetRepository(), pin.GetDigest()); !pinned[name] {
				pinned[name], all.Pins = true, append(all.Pins, pin)
			}
			continue
		}
		switch connect.CodeOf(err) {
		case connect.CodeNotFound:
		case connect.CodePermissionDenied, connect.CodeInvalidArgument, connect.CodeOutOfRange, connect.CodeAborted:
			rejected++
			failure = fmt.Errorf("%d of %s denied", rejected, verb.Count(len(images), "pin"))
		default:
			return err
		}
		verb.Say(cmd.ErrOrStderr(), "warning: %q is not pinned: %v", imageName(image.Repository, image.Reference), errors.Unwrap(err))
	}
	return cmp.Or(p.app.show(all, func(w io.Writer) {
		action := "pinned"
		if p.dryRun {
			action = "would pin"
		}
		for _, name := range slices.Sorted(maps.Keys(pinned)) {
			verb.Say(w, "%s %s", action, strings.Trim(strconv.Quote(name), `"`))
		}
		verb.Say(w, "%s %s of %s for %s", action, verb.Count(len(pinned), "image"), verb.Count(p.census.Pods, "pod"), p.duration)
	}), failure)
}

// pinOne pins an image. In a dry run it does not contact the node, so the returned digest may be a tag.
func (p *podPinner) pinOne(ctx context.Context, image pod.Image, ttl *durationpb.Duration) (*adminv1.Pin, error) {
	if p.dryRun {
		return &adminv1.Pin{Repository: image.Repository, Digest: image.Reference, Name: p.name}, nil
	}
	req := &adminv1.SetPinRequest{Repository: image.Repository, Reference: image.Reference, Name: p.name, Ttl: ttl}
	res, err := call(ctx, p.app, pinService, pinClient.SetPin, req)
	if connect.CodeOf(err) == connect.CodeNotFound && image.Otherwise != "" {
		return p.pinOne(ctx, pod.Image{Repository: image.Repository, Reference: image.Otherwise}, ttl)
	}
	return res.GetPin(), err
}

func imageName(repository, reference string) string {
	if strings.Contains(reference, ":") {
		return repository + "@" + reference
	}
	return repository + ":" + reference
}
