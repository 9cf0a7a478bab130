"""ASN.1 values in DER."""

NULL = b"\x05\x00"
TRUE = b"\x01\x01\xff"
UTF8, PRINTABLE, T61, IA5, BMP = 0x0C, 0x13, 0x14, 0x16, 0x1E


def element(tag: int, *parts: bytes) -> bytes:
    content = b"".join(parts)
    if len(content) < 0x80:
        return bytes([tag, len(content)]) + content
    length = len(content).to_bytes((len(content).bit_length() + 7) // 8, "big")
    return bytes([tag, 0x80 | len(length)]) + length + content


def sequence(*parts: bytes) -> bytes:
    return element(0x30, *parts)


def integer(value: int, tag: int = 0x02) -> bytes:
    return element(tag, value.to_bytes(value.bit_length() // 8 + 1, "big"))


def octets(content: bytes) -> bytes:
    return element(0x04, content)


def oid(dotted: str) -> bytes:
    def base128(value: int, more: int = 0) -> bytes:
        return (base128(value >> 7, 0x80) if value > 0x7F else b"") + bytes([value & 0x7F | more])

    first, second, *rest = map(int, dotted.split("."))
    return element(0x06, *map(base128, [first * 40 + second, *rest]))


def bit(position: int) -> bytes:
    """A bit string in which one of the first eight bits is set."""
    return element(0x03, bytes([7 - position, 0x80 >> position]))


def split(der: bytes) -> list[tuple[int, bytes]]:
    """The tag and the content of each element."""
    elements = []
    while der:
        start = 2 + (der[1] & 0x7F if der[1] > 0x7F else 0)
        end = start + (int.from_bytes(der[2:start], "big") if start > 2 else der[1])
        elements.append((der[0], der[start:end]))
        der = der[end:]
    return elements


def children(der: bytes) -> list[bytes]:
    """The content of each element of a sequence."""
    return [content for _, content in split(split(der)[0][1])]


def to_ber(der: bytes) -> bytes:
    """Gives each constructed element an indefinite length and splits long strings, as Bouncy Castle does."""
    ber = b""
    for tag, content in split(der):
        if tag & 0x20:
            ber += bytes([tag, 0x80]) + to_ber(content) + b"\0\0"
        elif tag in (0x04, 0x80) and len(content) > 100:
            ber += bytes([tag | 0x20, 0x80]) + octets(content[:100]) + octets(content[100:]) + b"\0\0"
        else:
            ber += element(tag, content)
    return ber
