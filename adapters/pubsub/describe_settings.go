package pubsub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"cloud.google.com/go/iam/apiv1/iampb"
	pb "cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	gax "github.com/googleapis/gax-go/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/onceline/onceline/broker"
	"github.com/onceline/onceline/internal/messaging/diagnosis"
)

// agentDomain ends the address of Pub/Sub's service agent (PS-F-27).
const agentDomain = "@gcp-sa-pubsub.iam.gserviceaccount.com"

// longestLife are the flags of a subscription that keeps its messages as long as possible.
var longestLife = []string{"--message-retention-duration=31d", "--expiration-period=never"}

// gcloud returns a command for a topic or subscription. name is its full name.
func (d *describer) gcloud(collection, verb, name string, flags ...string) string {
	command := diagnosis.Command(slices.Concat([]string{"gcloud", "pubsub", collection, verb, name, "--project=" + projectOf(name)}, flags)...)
	if !d.c.opts.isEmulator() {
		return command
	}

	// gcloud ignores PUBSUB_EMULATOR_HOST, and would change the real project of that name.
	address := cmp.Or(d.c.opts.endpoint, os.Getenv(emulatorVariable))
	return "CLOUDSDK_API_ENDPOINT_OVERRIDES_PUBSUB=" + diagnosis.Command("http://"+address+"/") + " " + command
}

func projectOf(fullName string) string {
	project, _, _ := strings.Cut(strings.TrimPrefix(fullName, "projects/"), "/")
	return project
}

func seconds(d time.Duration) string { return fmt.Sprintf("%ds", d/time.Second) }

// describeNoGroup returns the setting of a topic without a subscription.
func (d *describer) describeNoGroup(topic string) *diagnosis.Setting {
	return &diagnosis.Setting{Found: "no subscription", Fact: "PS-F-120", Repair: d.createGroup(topic, diagnosis.UnroutedGroup),
		Advice: "The command only keeps the messages in a subscription. Create the groups that need them, or delete the topic."}
}

// createGroup returns the command that creates a group which keeps its messages as long as possible.
func (d *describer) createGroup(topic, group string) string {
	id, _ := d.c.Subscription(broker.Entity{Topic: topic, Group: group}) // the service has reported the topic's name
	name, _ := d.c.subscriptionName(id)
	return d.gcloud("subscriptions", "create", name, append([]string{"--topic=" + topic}, longestLife...)...)
}

func (d *describer) judgeTransforms(collection, name string, transforms []*pb.MessageTransform) []diagnosis.Finding {
	functions := transformFunctions(transforms)
	if len(functions) == 0 {
		return nil
	}
	return []diagnosis.Finding{diagnosis.Transform.Loss(diagnosis.Setting{Found: "message_transforms=" + strings.Join(functions, ","), Fact: "PS-F-861",
		Repair: d.gcloud(collection, "update", name, "--clear-message-transforms")})}
}

func (d *describer) describeGroups(ctx context.Context, topic string, subs []*pb.Subscription) (groups []diagnosis.Group) {
	for _, sub := range subs {
		g := diagnosis.Group{
			Name:         d.c.entityOf(topic, sub).Group,
			Subscription: strings.TrimPrefix(sub.Name, "projects/"+d.c.project+"/subscriptions/"),
			Boundary:     d.c.boundaryOf(sub.EnableExactlyOnceDelivery && isPulled(sub), sub.EnableMessageOrdering), // PS-F-07
			Lease:        diagnosis.Period{Length: leaseOf(sub), Setting: diagnosis.Setting{Found: "ack_deadline=" + seconds(leaseOf(sub)), Fact: "PS-F-09"}},
			Findings:     d.judgeDelivery(sub),
		}
		age := cmp.Or(retentionOf(sub), defaultRetention)
		g.Retention = diagnosis.Retention{Age: age, Longest: maxRetention, Setting: diagnosis.Setting{Found: "message_retention_duration=" + seconds(age), Fact: "PS-F-24",
			Repair: d.gcloud("subscriptions", "update", sub.Name, longestLife...)}}
		d.addDeadLetters(ctx, &g, sub)
		groups = append(groups, g)
	}
	return groups
}

// judgeDelivery returns the findings of the settings that keep messages from a subscription's consumers.
func (d *describer) judgeDelivery(sub *pb.Subscription) []diagnosis.Finding {
	findings := d.judgeTransforms("subscriptions", sub.Name, sub.MessageTransforms)
	loss := func(rule diagnosis.Rule, s diagnosis.Setting) { findings = append(findings, rule.Loss(s)) }

	const recreate = "Create a new subscription, drain this one, and delete it."
	switch {
	case sub.Detached:
		loss(diagnosis.NoRoute, diagnosis.Setting{Found: "detached=true", Fact: "PS-F-860", Repair: d.gcloud("subscriptions", "delete", sub.Name),
			Advice: "A detached subscription has no messages, and can't be attached again. If the group is needed, create it again."})
	case sub.Topic == deletedTopic:
		loss(diagnosis.NoRoute, diagnosis.Setting{Found: "topic=" + deletedTopic, Fact: "PS-F-860", Advice: "The topic of a subscription can't be changed. " + recreate})
	case sub.State == pb.Subscription_RESOURCE_ERROR:
		loss(diagnosis.NoRoute, diagnosis.Setting{Found: "state=RESOURCE_ERROR", Fact: "PS-F-862", Advice: "Repair the export's destination, or the service agent's access to it."})
	}

	if sub.Filter != "" {
		loss(diagnosis.Filter, diagnosis.Setting{Found: "filter=" + sub.Filter, Fact: "PS-F-42", Advice: "A filter can't be changed. " + recreate})
	}
	if sub.GetBigqueryConfig().GetDropUnknownFields() {
		loss(diagnosis.Transform, diagnosis.Setting{Found: "drop_unknown_fields=true", Fact: "PS-F-862", Advice: "Add the missing columns to the table, and clear that setting."})
	}
	if idle := idleExpiryOf(sub); idle > 0 {
		loss(diagnosis.IdleExpiry, diagnosis.Setting{Found: "expiration_policy.ttl=" + seconds(idle), Fact: "PS-F-43",
			Repair: d.gcloud("subscriptions", "update", sub.Name, "--expiration-period=never")})
	}
	if !isPulled(sub) { // the endpoint isn't shown, because it can contain a token
		elsewhere := diagnosis.AutoAck.Limit(diagnosis.Setting{Found: "a push or export subscription", Fact: "PS-F-141"})
		elsewhere.Consequence = "A message counts as acked once the destination has accepted it, so an endpoint must not respond before it has handled the message."
		findings = append(findings, elsewhere)
	}
	return findings
}

// addDeadLetters adds the dead-letter policy of sub to g.
func (d *describer) addDeadLetters(ctx context.Context, g *diagnosis.Group, sub *pb.Subscription) {
	topic := sub.GetDeadLetterPolicy().GetDeadLetterTopic()
	if topic == "" {
		g.DeadLetters.MayBeDefault = true
		return
	}
	d.deadLetterTopics.Store(topic, nil)
	g.Deliveries.Count = effectiveLimitOf(sub)
	g.DeadLetters = diagnosis.DeadLetters{Topic: d.c.topicID(topic), Setting: diagnosis.Setting{Found: "dead_letter_topic=" + topic, Fact: "PS-F-27",
		Repair: d.gcloud("topics", "create", topic) + " && " + d.createGroup(topic, broker.DeadLetterGroup)}}

	err := cmp.Or(d.checkAgent(ctx, d.c.subs.GetIamPolicy, sub.Name, "roles/pubsub.subscriber"),
		d.checkAgent(ctx, d.c.topics.GetIamPolicy, topic, "roles/pubsub.publisher"))
	if err == nil {
		return
	}
	number := diagnosis.Command("gcloud", "projects", "describe", projectOf(sub.Name), "--format=value(projectNumber)")
	member := ` --member="serviceAccount:service-$(` + number + `)` + agentDomain + `"`
	f := diagnosis.Unread(diagnosis.ServiceAgent, err, "If the agent has these roles in the whole project, which Pub/Sub doesn't show, accept this finding.")
	f.Fact = "PS-F-44"
	f.Consequence = diagnosis.ServiceAgent.Loss(f.Setting).Consequence
	f.Repair = d.gcloud("subscriptions", "add-iam-policy-binding", sub.Name, "--role=roles/pubsub.subscriber") + member + " && " +
		d.gcloud("topics", "add-iam-policy-binding", topic, "--role=roles/pubsub.publisher") + member
	g.Findings = append(g.Findings, f)
}

type policyReader func(context.Context, *iampb.GetIamPolicyRequest, ...gax.CallOption) (*iampb.Policy, error)

// checkAgent returns an error unless the policy of a resource gives the service agent the role. A
// server without IAM needs no role, and a missing resource has its own finding.
func (d *describer) checkAgent(ctx context.Context, read policyReader, resource, role string) error {
	var policy *iampb.Policy
	err := d.lookUp(ctx, func() (err error) {
		policy, err = read(ctx, &iampb.GetIamPolicyRequest{Resource: resource})
		return err
	})
	if code := status.Code(err); code == codes.Unimplemented || code == codes.NotFound {
		return nil
	} else if err != nil {
		return failure(ctx, needs("pubsub.subscriptions.getIamPolicy and pubsub.topics.getIamPolicy", err), "read the IAM policy of %s", resource)
	}

	isAgent := func(member string) bool {
		return strings.HasPrefix(member, "serviceAccount:") && strings.HasSuffix(member, agentDomain)
	}
	for _, b := range policy.Bindings {
		// A policy of version 1 gives a conditional role another name.
		suffices := b.Role == role || b.Role == "roles/pubsub.editor" || b.Role == "roles/pubsub.admin"
		if suffices && slices.ContainsFunc(b.Members, isAgent) {
			return nil
		}
	}
	return errors.New("the IAM policy of " + resource + " doesn't give the service agent " + role)
}
