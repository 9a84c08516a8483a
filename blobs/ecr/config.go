package ecr

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta/field"
)

var (
	// hostPattern matches the IPv4, dual-stack and FIPS names of private registries in all partitions. See "Amazon ECR
	// endpoints and quotas" in the AWS General Reference.
	hostPattern = regexp.MustCompile(`^\d{12}\.dkr[.-]ecr(-fips)?\.([a-z0-9-]+)\.` +
		`(amazonaws\.(com|com\.cn|eu)|on\.aws|on\.amazonwebservices\.com\.cn|` +
		`c2s\.ic\.gov|sc2s\.sgov\.gov|csp\.hci\.ic\.gov|cloud\.adc-e\.uk)\.?$`)
	// The region becomes part of the host names of AWS's APIs, so it must be a single label.
	regionPattern = regexp.MustCompile(`^[a-z]{2,8}(-[a-z]{1,16}){1,3}-\d{1,2}$`)
	// rolePattern is compiled on first use, because that would delay the start of every command.
	rolePattern = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^arn:aws[a-z-]*:iam::\d{12}:role/[!-~]{1,600}$`)
	})
	// externalIDPattern and maxExternalID come from AssumeRole in the STS API Reference.
	externalIDPattern = regexp.MustCompile(`^[\w+=,.@:/-]{2,}$`)
)

const maxExternalID = 1224

// Config describes a registry and how to log in to it. Only URL is always required.
type Config struct {
	// URL is the registry's address, in a form that remote.ParseURL accepts.
	URL string
	// Region is required if the host name does not contain it. The region also determines the AWS partition.
	Region string
	// Role is the ARN of an IAM role to assume, and ExternalID the external ID that its trust policy requires.
	Role, ExternalID string
}

// RegionOf returns the region in the host name of a registry's URL, or "" if that is not the name of a private ECR
// registry.
func RegionOf(url string) string {
	region, _ := parseHost(url)
	return region
}

func parseHost(url string) (region string, fips bool) {
	if u, err := remote.ParseURL(url); err == nil {
		if found := hostPattern.FindStringSubmatch(u.Hostname()); found != nil {
			return found[2], found[1] != ""
		}
	}
	return "", false
}

// Resolve validates c, and returns it with Region set. Its errors name the fields of a remote (see package field).
func (c Config) Resolve() (Config, error) {
	u, err := remote.ParseURL(c.URL)
	if err != nil {
		return c, err
	}
	inHost := RegionOf(c.URL)
	if c.Region == "" {
		c.Region = inHost
	}
	switch host := strings.TrimSuffix(u.Hostname(), "."); {
	case host == "public.ecr.aws", host == "ecr-public.aws.com":
		err = field.See(errors.New("an ECR login works only with private registries: pull from ECR Public without credentials"), "ecr")
	case c.Region == "":
		err = field.See(errors.New("the host name is not of the form ACCOUNT.dkr.ecr.REGION.amazonaws.com: "+
			"correct it, or give the AWS region"), "aws_region")
	case !regionPattern.MatchString(c.Region):
		err = fmt.Errorf("AWS region: got %.40q, expected a name such as eu-west-1", c.Region)
	case inHost != "" && c.Region != inHost:
		err = field.See(fmt.Errorf("the AWS region is %s, but the registry is in %s: omit the region", c.Region, inHost), "aws_region")
	case c.Role != "" && !rolePattern().MatchString(c.Role):
		err = field.See(errors.New("AWS role: expected an ARN of the form arn:aws:iam::ACCOUNT:role/NAME"), "aws_role")
	case c.ExternalID != "" && c.Role == "":
		err = field.See(errors.New("an external ID requires an AWS role"), "aws_role")
	case c.ExternalID != "" && (len(c.ExternalID) > maxExternalID || !externalIDPattern.MatchString(c.ExternalID)):
		err = field.See(fmt.Errorf("external ID: expected 2 to %d letters, digits or characters of _+=,.@:/-", maxExternalID),
			"aws_external_id")
	}
	return c, err
}
