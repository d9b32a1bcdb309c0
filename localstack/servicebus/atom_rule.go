package servicebus

import (
	"encoding/xml"
	"fmt"
	"net/http"
	"strconv"
	"time"
)

// ruleDescription is the XML form of a rule.
type ruleDescription struct {
	Name   string
	Filter *filterDescription
	Action *struct {
		Type          string `xml:"http://www.w3.org/2001/XMLSchema-instance type,attr"`
		SQLExpression string `xml:"SqlExpression"`
		Parameters    keyValues
	}
}

type filterDescription struct {
	Type             string `xml:"http://www.w3.org/2001/XMLSchema-instance type,attr"`
	SQLExpression    string `xml:"SqlExpression"`
	Parameters       keyValues
	CorrelationID    *string `xml:"CorrelationId"`
	MessageID        *string `xml:"MessageId"`
	To               *string
	ReplyTo          *string
	Label            *string
	SessionID        *string `xml:"SessionId"`
	ReplyToSessionID *string `xml:"ReplyToSessionId"`
	ContentType      *string
	Properties       keyValues
}

type keyValues struct {
	List []struct {
		Key   string
		Value struct {
			Type string `xml:"http://www.w3.org/2001/XMLSchema-instance type,attr"`
			Text string `xml:",chardata"`
		}
	} `xml:"KeyValueOfstringanyType"`
}

func (kv keyValues) values() ([]appValue, error) {
	var vs []appValue
	for _, e := range kv.List {
		v, err := typedValue(e.Value.Type, e.Value.Text)
		if err != nil {
			return nil, fmt.Errorf("the value of %s: %w", e.Key, err)
		}
		vs = append(vs, appValue{e.Key, v})
	}
	return vs, nil
}

// typedValue reads a value whose type is one of XML Schema's, with any prefix.
func typedValue(typ, text string) (any, error) {
	for i := range typ {
		if typ[i] == ':' {
			typ = typ[i+1:]
			break
		}
	}
	switch typ {
	case "string", "":
		return text, nil
	case "boolean":
		return strconv.ParseBool(text)
	case "int", "long", "short":
		return strconv.ParseInt(text, 10, 64)
	case "double", "float", "decimal":
		return strconv.ParseFloat(text, 64)
	case "dateTime":
		return time.Parse(time.RFC3339Nano, text)
	}
	return nil, fmt.Errorf("unknown value type %q", typ)
}

// systemFields returns the system properties that a correlation filter can
// test, in their XML order.
func (f *filterDescription) systemFields() []struct {
	name  string
	value *string
} {
	return []struct {
		name  string
		value *string
	}{
		{"CorrelationId", f.CorrelationID}, {"MessageId", f.MessageID}, {"To", f.To}, {"ReplyTo", f.ReplyTo}, {"Label", f.Label},
		{"SessionId", f.SessionID}, {"ReplyToSessionId", f.ReplyToSessionID}, {"ContentType", f.ContentType},
	}
}

// rule converts the description to a rule.
func (d *ruleDescription) rule() (*rule, error) {
	r := &rule{name: d.Name, filter: trueFilter{}}
	if r.name == "" {
		r.name = defaultRule
	}
	var err error
	if d.Filter != nil {
		if r.filter, err = d.Filter.filter(); err != nil {
			return nil, err
		}
	}
	if d.Action != nil && d.Action.Type == "SqlRuleAction" && d.Action.SQLExpression != "" {
		params, err := d.Action.Parameters.values()
		if err != nil {
			return nil, err
		}
		if r.action, err = newAction(d.Action.SQLExpression, params); err != nil {
			return nil, err
		}
	}
	return r, nil
}

func (f *filterDescription) filter() (filter, error) {
	switch f.Type {
	case "TrueFilter", "":
		return trueFilter{}, nil
	case "FalseFilter":
		return falseFilter{}, nil
	case "SqlFilter":
		params, err := f.Parameters.values()
		if err != nil {
			return nil, err
		}
		return newSQLFilter(f.SQLExpression, params)
	case "CorrelationFilter":
		c := &correlation{}
		for _, s := range f.systemFields() {
			if s.value != nil {
				c.system = append(c.system, systemValue{s.name, *s.value})
			}
		}
		var err error
		c.application, err = f.Properties.values()
		return c, err
	}
	return nil, fmt.Errorf("unknown filter type %q", f.Type)
}

// describe returns the rule's XML description.
func (r *rule) describe() string {
	var w xmlWriter
	w.WriteString("<RuleDescription" + schemas + ">")
	switch f := r.filter.(type) {
	case falseFilter:
		w.WriteString(`<Filter i:type="FalseFilter"><SqlExpression>1=0</SqlExpression><CompatibilityLevel>20</CompatibilityLevel></Filter>`)
	case *sqlFilter:
		w.WriteString(`<Filter i:type="SqlFilter">`)
		w.text("SqlExpression", f.expression)
		w.WriteString(`<CompatibilityLevel>20</CompatibilityLevel>`)
		w.keyValues("Parameters", f.params)
		w.WriteString("</Filter>")
	case *correlation:
		w.WriteString(`<Filter i:type="CorrelationFilter">`)
		for _, s := range f.system {
			w.text(s.name, s.value)
		}
		w.keyValues("Properties", f.application)
		w.WriteString("</Filter>")
	default:
		w.WriteString(`<Filter i:type="TrueFilter"><SqlExpression>1=1</SqlExpression><CompatibilityLevel>20</CompatibilityLevel></Filter>`)
	}
	if r.action == nil {
		w.WriteString(`<Action i:type="EmptyRuleAction"/>`)
	} else {
		w.WriteString(`<Action i:type="SqlRuleAction">`)
		w.text("SqlExpression", r.action.expression)
		w.WriteString(`<CompatibilityLevel>20</CompatibilityLevel>`)
		w.keyValues("Parameters", r.action.params)
		w.WriteString("</Action>")
	}
	w.text("CreatedAt", formatTime(r.created))
	w.text("Name", r.name)
	w.WriteString("</RuleDescription>")
	return w.String()
}

// keyValues writes typed values. It uses the service's namespace prefix,
// because one of the vendor's clients strips the prefix by its length.
func (w *xmlWriter) keyValues(name string, vs []appValue) {
	if len(vs) == 0 {
		return
	}
	w.WriteString("<" + name + ">")
	for _, v := range vs {
		typ, text := xmlValue(v.value)
		w.WriteString("<KeyValueOfstringanyType>")
		w.text("Key", v.key)
		w.WriteString(`<Value i:type="d6p1:` + typ + `" xmlns:d6p1="http://www.w3.org/2001/XMLSchema">` + escape(text) + `</Value></KeyValueOfstringanyType>`)
	}
	w.WriteString("</" + name + ">")
}

func xmlValue(v any) (typ, text string) {
	switch v := v.(type) {
	case bool:
		return "boolean", strconv.FormatBool(v)
	case float64:
		return "double", strconv.FormatFloat(v, 'g', -1, 64)
	case time.Time:
		return "dateTime", v.UTC().Format(time.RFC3339Nano)
	case string:
		return "string", v
	}
	if n, ok := toInt64(v); ok {
		return "int", strconv.FormatInt(n, 10)
	}
	return "string", fmt.Sprint(v)
}

func (s *Server) listRulesLocked(r *atomRequest, q *queue) atomResponse {
	return s.feedResponse(r, "Rules", len(q.rules), func(i int) feedItem {
		return feedItem{q.path + "/Rules/" + q.rules[i].name, q.rules[i].name, q.rules[i].describe()}
	})
}

// handleRuleLocked handles a request for one rule.
func (s *Server) handleRuleLocked(r *atomRequest, q *queue, name string) atomResponse {
	old := q.rule(name)
	switch r.method {
	case http.MethodGet:
		if old == nil {
			return atomErrorFor(fmt.Errorf("%w: rule %s", ErrNotFound, name))
		}
		return s.entryResponse(r, http.StatusOK, old.name, old.describe())
	case http.MethodDelete:
		if err := q.removeRule(name); err != nil {
			return atomErrorFor(err)
		}
		return atomResponse{status: http.StatusOK}
	case http.MethodPut:
	default:
		return atomError(http.StatusMethodNotAllowed, "SubCode=40500. Method not allowed.")
	}
	var doc document
	if err := xml.Unmarshal(r.body, &doc); err != nil || doc.Rule == nil {
		return atomErrorFor(fmt.Errorf("%w: the body is not a RuleDescription: %v", ErrInvalid, err))
	}
	made, err := doc.Rule.rule()
	if err != nil {
		return atomErrorFor(fmt.Errorf("%w: %v", ErrInvalid, err))
	}
	made.name = name
	status := http.StatusCreated
	switch {
	case r.update && old == nil:
		err = fmt.Errorf("%w: rule %s", ErrNotFound, name)
	case r.update:
		status = http.StatusOK
		made.name, made.created = old.name, old.created
		*old = *made
	default:
		err = q.addRule(made)
	}
	if err != nil {
		return atomErrorFor(err)
	}
	return s.entryResponse(r, status, made.name, made.describe())
}
