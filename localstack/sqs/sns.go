package sqs

import (
	"cmp"
	"encoding/xml"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/onceline/onceline/localstack/fault"
)

// The values of the Version parameter. In the query protocol, the version shows
// whether a request is for SNS or STS.
const (
	snsVersion = "2010-03-31"
	stsVersion = "2011-06-15"
)

// queryOperations maps each supported SNS and STS action to its handler. The
// caller of a handler must hold the server's lock.
var queryOperations = map[string]func(*Server, *request) (elements, *apiError){
	"CreateTopic":               (*Server).createTopicLocked,
	"DeleteTopic":               (*Server).deleteTopicLocked,
	"ListTopics":                (*Server).listTopicsLocked,
	"GetTopicAttributes":        onTopic((*topic).getAttributes),
	"SetTopicAttributes":        onTopic((*topic).setAttribute),
	"TagResource":               onTopic((*topic).tag),
	"UntagResource":             onTopic((*topic).untag),
	"ListTagsForResource":       onTopic((*topic).listTags),
	"Subscribe":                 onTopic((*topic).subscribe),
	"ListSubscriptionsByTopic":  onTopic((*topic).listSubscriptions),
	"ListSubscriptions":         (*Server).listSubscriptionsLocked,
	"Unsubscribe":               (*Server).unsubscribeLocked,
	"GetSubscriptionAttributes": (*Server).getSubscriptionAttributesLocked,
	"SetSubscriptionAttributes": (*Server).setSubscriptionAttributeLocked,
	"Publish":                   onTopic((*topic).publishOne),
	"PublishBatch":              onTopic((*topic).publishBatch),
	"GetCallerIdentity":         (*Server).getCallerIdentity,
	"AssumeRole":                (*Server).assumeRole,
	"AssumeRoleWithWebIdentity": (*Server).assumeRole,
}

// decodeQuery sets r.form if the body is a request to SNS or STS.
func (r *request) decodeQuery(body string) {
	form, _ := url.ParseQuery(body) // a parameter that can't be parsed counts as missing
	if v := form.Get("Version"); v == snsVersion || v == stsVersion {
		r.form, r.op = form, form.Get("Action")
		topic := r.topicARN()
		r.queueName = cmp.Or(form.Get("Name"), topic[strings.LastIndexByte(topic, ':')+1:])
	}
}

func (r *request) topicARN() string {
	return cmp.Or(r.form.Get("TopicArn"), r.form.Get("TargetArn"), r.form.Get("ResourceArn"))
}

// opClass returns the request's operation class, by which faults select it.
func (r *request) opClass() fault.Op {
	switch {
	case r.form == nil:
		return operations[r.op]
	case strings.HasPrefix(r.op, "Publish"):
		return fault.Publish
	}
	return fault.Admin
}

// batchSize returns the number of entries of a batch request, or zero for another request.
func (r *request) batchSize() int {
	if r.op == "PublishBatch" {
		return len(formMembers(r.form, "PublishBatchRequestEntries.member"))
	}
	return len(r.entries)
}

// snsPageSize is the number of items in a page of any listing (SQS-F-707).
const snsPageSize = 100

// listingPage returns the page of items that the request's NextToken selects.
func listingPage(r *request, name string, items elements) (elements, *apiError) {
	first, err := strconv.Atoi(cmp.Or(r.form.Get("NextToken"), "0"))
	if err != nil || first < 0 {
		return nil, badParameter("NextToken")
	}
	if items = items[min(first, len(items)):]; len(items) <= snsPageSize {
		return parentElement(name, items), nil
	}
	return append(parentElement(name, items[:snsPageSize]), textElements("NextToken", itoa(first+snsPageSize))...), nil
}

// formMembers returns the items of a list or map parameter, which the form
// encodes as PREFIX.1.NAME, PREFIX.2.NAME and so on. Each item maps NAME to its
// value. If an item is a single value, its NAME is "".
func formMembers(form url.Values, prefix string) (items []url.Values) {
	byNumber := map[string]url.Values{}
	for key, values := range form {
		if rest, ok := strings.CutPrefix(key, prefix+"."); ok {
			number, name, _ := strings.Cut(rest, ".")
			if byNumber[number] == nil {
				byNumber[number] = url.Values{}
			}
			byNumber[number][name] = values
		}
	}
	for n := 1; byNumber[itoa(n)] != nil; n++ {
		items = append(items, byNumber[itoa(n)])
	}
	return items
}

// requestedAttributes returns the Attributes map of a request.
func requestedAttributes(form url.Values) map[string]string {
	attrs := map[string]string{}
	for _, e := range formMembers(form, "Attributes.entry") {
		attrs[e.Get("key")] = e.Get("value")
	}
	return attrs
}

// element is an XML element with text or children.
type element struct {
	XMLName  xml.Name
	Text     string `xml:",chardata"`
	Children elements
}

type elements []element

func parentElement(name string, children elements) elements {
	return elements{{XMLName: xml.Name{Local: name}, Children: children}}
}

// textElements returns one text element for each name and text in pairs, which
// alternate.
func textElements(pairs ...string) (es elements) {
	for pair := range slices.Chunk(pairs, 2) {
		es = append(es, element{XMLName: xml.Name{Local: pair[0]}, Text: pair[1]})
	}
	return es
}

func attributesElement(attrs map[string]string) elements {
	var entries elements
	for _, a := range sortedPairs(attrs) {
		entries = append(entries, parentElement("entry", textElements("key", a.key, "value", a.value))...)
	}
	return parentElement("Attributes", entries)
}

func appendXML(b []byte, root string, children elements) []byte {
	text, _ := xml.Marshal(element{XMLName: xml.Name{Space: "http://sns.amazonaws.com/doc/" + snsVersion + "/", Local: root}, Children: children}) // can't fail, because the elements hold only text
	return append(b, text...)
}

func newID() string {
	var id [36]byte
	uuid(&id)
	return string(id[:])
}

func (s *Server) applyQuery(c *call, r *request, b []byte) ([]byte, *apiError) {
	op := queryOperations[r.op]
	if op == nil {
		return b, snsError(http.StatusBadRequest, "InvalidAction", "The emulator does not implement the action %q.", r.op)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !c.alive() {
		return b, nil // the connection was closed, for example by Restart, so don't apply the request
	}
	r.done = 1
	result, err := op(s, r)
	if err != nil {
		return b, err
	}
	return appendXML(b, r.op+"Response", append(parentElement(r.op+"Result", result), parentElement("ResponseMetadata", textElements("RequestId", newID()))...)), nil
}

// snsCodes maps SQS error codes to their SNS equivalents. Code that both
// services share, such as fault injection, returns the SQS form.
var snsCodes = map[string]apiError{
	"AccessDenied":                        {status: http.StatusForbidden, code: "AuthorizationError"},
	"RequestThrottled":                    {status: http.StatusTooManyRequests, code: "Throttled"},
	"ThrottlingException":                 {status: http.StatusTooManyRequests, code: "Throttled"},
	"InvalidParameterValue":               {status: http.StatusBadRequest, code: "InvalidParameter"},
	legacyCodePrefix + "NonExistentQueue": {status: http.StatusNotFound, code: "NotFound"},
}

func (e *apiError) forSNS() *apiError {
	if own, ok := snsCodes[e.code]; ok {
		return &apiError{status: own.status, code: own.code, msg: e.msg}
	}
	return &apiError{status: e.status, code: strings.TrimPrefix(e.code, legacyCodePrefix), msg: e.msg}
}

func appendQueryError(b []byte, e *apiError) (status int, _ []byte) {
	e = e.forSNS()
	cause := parentElement("Error", textElements("Type", choose(e.isSenderFault(), "Sender", "Receiver"), "Code", e.code, "Message", e.msg))
	return e.status, appendXML(b, "ErrorResponse", append(cause, textElements("RequestId", newID())...))
}

func snsError(status int, code, format string, args ...any) *apiError {
	return newAPIError(status, "", code, format, args...)
}

func badParameter(format string, args ...any) *apiError {
	return snsError(http.StatusBadRequest, "InvalidParameter", "Invalid parameter: "+format, args...)
}
