package s3

import "context"

// Glance returns up to n keys under the root directory, whether or not they belong to a registry.
func (o *Old) Glance(ctx context.Context, n int) (keys []string, err error) {
	for object, err := range o.s.list(ctx, "", "", func(string) error { return nil }) {
		if err != nil || len(keys) == n {
			return keys, err
		}
		keys = append(keys, object.Key)
	}
	return keys, nil
}
