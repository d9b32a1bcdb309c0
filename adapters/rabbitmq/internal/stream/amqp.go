package stream

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"math"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/onceline/onceline/adapters/rabbitmq/internal/property"
	"github.com/onceline/onceline/broker/driver"
)

// This file encodes the values of AMQP 1.0, the message format of streams.

// Type codes.
const (
	amqpDescribed  = 0x00
	amqpNull       = 0x40
	amqpList0      = 0x45
	amqpSmallUlong = 0x53
	amqpUUID       = 0x98
	amqpBin8       = 0xa0
	amqpStr8       = 0xa1
	amqpSymbol8    = 0xa3
	amqpList8      = 0xc0
	amqpMap8       = 0xc1
	amqpWide       = 0x10 // added to a code with an 8-bit size, gives the code with a 32-bit size
)

// The types in broker.HeaderTypes that only AMQP 1.0 has.
const (
	typeSymbol = "rabbitmq:symbol"
	typeAMQP   = "rabbitmq:amqp" // any other value: its encoding in base64
)

// value is an encoded value.
type value struct {
	code byte   // amqpDescribed for a described value
	data []byte // without code and size
	raw  []byte // the whole encoding
}

// readValue reads the next value, of any type. It sets c.bad if the value is
// missing or malformed.
func readValue(c *cursor) (v value) {
	whole := c.b
	for missing := 1; missing > 0 && !c.bad; missing-- {
		v.code = c.u8()
		switch v.code >> 4 {
		case 0x0:
			c.bad = c.bad || v.code != amqpDescribed
			missing += 2 // the descriptor and the value
		case 0x4:
			v.data = nil
		case 0x5, 0x6, 0x7, 0x8, 0x9:
			v.data = c.take(1 << (v.code>>4 - 5))
		case 0xa, 0xc, 0xe:
			v.data = c.take(int(c.u8()))
		case 0xb, 0xd, 0xf:
			v.data = c.take(int(c.u32()))
		default:
			c.bad = true
		}
	}
	if c.bad {
		return value{code: amqpNull}
	}
	v.raw = whole[: len(whole)-len(c.b) : len(whole)-len(c.b)]
	if v.raw[0] == amqpDescribed {
		v.code = amqpDescribed
	}
	return v
}

// readSection reads a section of a message. Its kind is 0 if the descriptor has an unknown form.
func readSection(c *cursor) (kind byte, v value) {
	c.bad = c.u8() != amqpDescribed || c.bad
	switch d := readValue(c); {
	case d.code == amqpSmallUlong:
		kind = d.data[0]
	case d.code == 0x80 && binary.BigEndian.Uint64(d.data) < 256:
		kind = d.data[7]
	}
	return kind, readValue(c)
}

// is reports whether v has the given variable-width type, in either its short
// or its long encoding. code is the type's code for the short encoding, which
// has an 8-bit size.
func (v value) is(code byte) bool {
	return v.code == code || v.code == code+amqpWide || code == amqpList8 && v.code == amqpList0
}

// items returns the elements of a list or map; none if v isn't of that type.
func (v value) items(code byte) *cursor {
	c := new(cursor)
	switch v.code {
	case code:
		c.b = v.data[min(1, len(v.data)):]
	case code + amqpWide:
		c.b = v.data[min(4, len(v.data)):]
	}
	return c
}

// decodeSingle decodes b, which must hold exactly one value.
func decodeSingle(b []byte) (v value, ok bool) {
	c := cursor{b: b}
	v = readValue(&c)
	return v, !c.bad && len(c.b) == 0
}

// format returns the text of a value, and its type for broker.HeaderTypes.
func (v value) format() (text, typ string) {
	switch {
	case v.is(amqpStr8):
		return string(v.data), ""
	case v.is(amqpBin8):
		return string(v.data), driver.TypeBinary
	case v.is(amqpSymbol8):
		return string(v.data), typeSymbol
	case v.code == amqpUUID:
		h := hex.EncodeToString(v.data)
		return h[:8] + "-" + h[8:12] + "-" + h[12:16] + "-" + h[16:20] + "-" + h[20:], driver.TypeUUID
	}
	if x, ok := v.scalar(); ok {
		return property.Format(x)
	}
	return base64.StdEncoding.EncodeToString(v.raw), typeAMQP
}

func (v value) text() string {
	text, _ := v.format()
	return text
}

// scalar returns a null, boolean, number or timestamp.
func (v value) scalar() (any, bool) {
	var n uint64
	for _, b := range v.data[:min(8, len(v.data))] {
		n = n<<8 | uint64(b)
	}
	switch v.code {
	case amqpNull:
		return nil, true
	case 0x41, 0x42, 0x56:
		return v.code == 0x41 || n != 0, true
	case 0x50:
		return uint8(n), true
	case 0x60:
		return uint16(n), true
	case 0x43, 0x52, 0x70:
		return uint32(n), true
	case 0x44, amqpSmallUlong, 0x80:
		return n, true
	case 0x51:
		return int8(n), true
	case 0x61:
		return int16(n), true
	case 0x54:
		return int32(int8(n)), true
	case 0x71:
		return int32(n), true
	case 0x55:
		return int64(int8(n)), true
	case 0x81:
		return int64(n), true
	case 0x72:
		return math.Float32frombits(uint32(n)), true
	case 0x82:
		return math.Float64frombits(n), true
	case 0x83:
		return time.UnixMilli(int64(n)), true
	}
	return nil, false
}

// scalarCodes are the full-width encodings of booleans and numbers.
var scalarCodes = map[string]byte{
	driver.TypeBool: 0x56, driver.TypeFloat32: 0x72, driver.TypeFloat64: 0x82,
	driver.TypeUint8: 0x50, driver.TypeUint16: 0x60, driver.TypeUint32: 0x70, driver.TypeUint64: 0x80,
	driver.TypeInt8: 0x51, driver.TypeInt16: 0x61, driver.TypeInt32: 0x71, driver.TypeInt64: 0x81,
}

// putValue reverses format. It appends nothing and fails if the text isn't of the type.
func putValue(b []byte, text, typ string) (_ []byte, ok bool) {
	var encoded []byte
	switch typ {
	case "":
		if !utf8.ValidString(text) {
			return b, false
		}
		return putBytes(b, amqpStr8, text), true
	case driver.TypeBinary:
		return putBytes(b, amqpBin8, text), true
	case typeSymbol:
		encoded, ok = putBytes(nil, amqpSymbol8, text), driver.Printable(text)
	case driver.TypeUUID:
		id, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
		encoded, ok = append([]byte{amqpUUID}, id...), err == nil && len(id) == 16
	case typeAMQP:
		var err error
		encoded, err = base64.StdEncoding.DecodeString(text)
		_, ok = decodeSingle(encoded)
		ok = ok && err == nil
	default:
		var v any
		v, ok = property.Parse(text, typ)
		switch x := v.(type) {
		case nil:
			encoded = []byte{amqpNull}
		case time.Time:
			encoded, ok = put64([]byte{0x83}, uint64(x.UnixMilli())), ok && x.Nanosecond()%1e6 == 0
		default:
			encoded, _ = binary.Append([]byte{scalarCodes[typ]}, binary.BigEndian, v) // v has a fixed size, so this can't fail
		}
	}
	if !ok {
		return b, false
	}
	return append(b, encoded...), true
}

// putText appends a string, or a binary if it isn't UTF-8.
func putText(b []byte, s string) []byte {
	if utf8.ValidString(s) {
		return putBytes(b, amqpStr8, s)
	}
	return putBytes(b, amqpBin8, s)
}

// putBytes appends a string, symbol or binary.
func putBytes[T string | []byte](b []byte, code byte, data T) []byte {
	if len(data) <= math.MaxUint8 {
		return append(append(b, code, byte(len(data))), data...)
	}
	return append(put32(append(b, code+amqpWide), uint32(len(data))), data...)
}

func putSection(b []byte, kind byte) []byte { return append(b, amqpDescribed, amqpSmallUlong, kind) }

// putCompound appends a section with a list or map, unless fill adds no element to it.
func putCompound(b []byte, kind, code byte, fill func(b []byte) (_ []byte, elements int)) []byte {
	begin := len(b)
	b = append(putSection(b, kind), code+amqpWide)
	at := len(b)
	b, n := fill(put64(b, 0))
	if n == 0 {
		return b[:begin]
	}
	binary.BigEndian.PutUint32(b[at:], uint32(len(b)-at-4))
	binary.BigEndian.PutUint32(b[at+4:], uint32(n))
	return b
}
