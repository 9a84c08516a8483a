package cli

import (
	"cmp"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// exactArgs requires exactly n arguments.
func exactArgs(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != n {
			return usageErrorf(cmd, "got %d arguments, expected %d", len(args), n)
		}
		return nil
	}
}

// splitReference splits s at the last sep, and requires both parts to be non-empty. form describes s in the error.
func splitReference(cmd *cobra.Command, s, sep, form string) (name, rest string, err error) {
	i := strings.LastIndex(s, sep)
	if i <= 0 || i == len(s)-1 {
		return "", "", usageErrorf(cmd, "got %q, expected %s", s, form)
	}
	return s[:i], s[i+1:], nil
}

func maxArgs(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) > n {
			return usageErrorf(cmd, "unexpected argument %q", args[n])
		}
		return nil
	}
}

// rangeArgs requires between least and most arguments. It rejects an empty argument, such as an unset shell variable.
func rangeArgs(minCount, maxCount int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if slices.Contains(args, "") {
			return usageErrorf(cmd, "an argument is empty")
		}
		return exactArgs(min(max(len(args), minCount), maxCount))(cmd, args)
	}
}

// optionalArg returns the first argument, or "" if there is none.
func optionalArg(args []string) string { return cmp.Or(args...) }

// The forms of a reference, as they appear in help and error messages.
const (
	formPattern = "PATTERN"
	formTag     = "REPOSITORY:TAG"
	formDigest  = "REPOSITORY@DIGEST"
)

// reference is a repository name or pattern, with either a tag, a digest or neither.
type reference struct{ repository, tag, digest string }

func parseReference(cmd *cobra.Command, text string, forms ...string) (r reference, err error) {
	name, digest, digested := strings.Cut(text, "@")
	name, tag, tagged := strings.Cut(name, ":")
	form := ""
	switch {
	case !tagged && !digested:
		form = formPattern
	case strings.Contains(name, "*"), strings.Contains(tag, "/"), tagged && digested:
	case tag != "":
		form = formTag
	case strings.Contains(digest, ":"):
		form = formDigest
	}
	if name == "" || !slices.Contains(forms, form) {
		return r, usageErrorf(cmd, "got %q, expected %s, without a host", text, strings.Join(forms, " or "))
	}
	return reference{name, tag, digest}, nil
}

func parseLifetime(cmd *cobra.Command, noun, duration, until string) (*durationpb.Duration, error) {
	if (duration == "") == (until == "") {
		return nil, usageErrorf(cmd, "a %s needs an end time: use either --for or --until", noun)
	}
	if ttl, err := config.ParseDuration(duration); err == nil && ttl > 0 {
		warnIfMinutes(cmd.ErrOrStderr(), "for", duration)
		return durationpb.New(ttl), nil
	}
	if end, ok := verb.ParseTime(until, time.Local); ok && time.Until(end) > 0 {
		return durationpb.New(time.Until(end)), nil
	}
	return nil, usageErrorf(cmd, "got %q, expected an end in the future, as in --for 30d or --until 2027-03-01", duration+until)
}

func (a *app) setPin(cmd *cobra.Command, image string, req *adminv1.SetPinRequest) error {
	r, err := parseReference(cmd, image, formTag, formDigest)
	if err != nil {
		return err
	}
	req.Repository, req.Reference = r.repository, cmp.Or(r.tag, r.digest)
	res, err := call(cmd.Context(), a, pinService, pinClient.SetPin, req)
	if err != nil {
		return err
	}
	return a.show(res, func(w io.Writer) {
		switch pin := res.GetPin(); {
		case req.GetEndAll():
			verb.Say(w, "ended all pins of %s@%s", pin.GetRepository(), pin.GetDigest())
		case req.GetTtl() == nil:
			verb.Say(w, "ended your pin %s of %s@%s", pin.GetName(), pin.GetRepository(), pin.GetDigest())
		default:
			verb.Say(w, "pinned %s@%s as %s until %s", pin.GetRepository(), pin.GetDigest(), pin.GetName(), a.formatTime(pin.GetUntil()))
		}
	})
}

// nameArg requires one non-empty name. An empty name, such as an unset shell variable, would select all mirrors.
func nameArg(cmd *cobra.Command, args []string) error {
	if len(args) == 1 && args[0] == "" {
		return usageErrorf(cmd, "NAME is empty")
	}
	return exactArgs(1)(cmd, args)
}
