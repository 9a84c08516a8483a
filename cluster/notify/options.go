package notify

import (
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/proto/option"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// defaultOptions returns the values that apply to options that are not set.
var defaultOptions = sync.OnceValue(func() *adminv1.WebhookOptions {
	defaults := &adminv1.WebhookOptions{}
	for _, o := range option.Webhook(defaults) {
		if o.Duration != nil {
			*o.Duration = o.Description.GetDefault()
		}
	}
	return defaults
})

// parseOptions validates options and returns their stored form, which is nil if all have their defaults.
func parseOptions(given *adminv1.WebhookOptions) (*metav1.WebhookOptions, error) {
	if proto.Size(given) == 0 {
		return nil, nil
	}
	for _, o := range option.Webhook(given) {
		if err := checkOption(o); err != nil {
			return nil, invalidField(o.Name, "%v", err)
		}
	}
	stored := &metav1.WebhookOptions{}
	option.Copy(stored, given, option.WebhookNames()...)
	return stored, nil
}

func checkOption(o option.Option) error {
	switch {
	case o.Description.GetTagPatterns():
		for _, pattern := range *o.List {
			if err := policy.CheckTagPattern(pattern); err != nil {
				return err
			}
		}
	case o.Duration != nil:
		got, least, most := (*o.Duration).AsDuration(), o.Description.GetMin().AsDuration(), o.Description.GetMax().AsDuration()
		if got != 0 && (got < least || got > most) {
			return fmt.Errorf("got %v, expected %v to %v", got, least, most)
		}
	}
	return nil
}

// describeOptions is the inverse of parseOptions.
func describeOptions(stored *metav1.WebhookOptions) *adminv1.WebhookOptions {
	if stored == nil {
		return nil
	}
	out := &adminv1.WebhookOptions{}
	option.Copy(out, stored, option.WebhookNames()...)
	return out
}
