"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.clientClosed = exports.hasCode = exports.TimeoutError = exports.UnavailableError = exports.InvalidError = exports.ConflictError = exports.NotFoundError = exports.AuthError = exports.HarkError = void 0;
exports.errorOfResponse = errorOfResponse;
exports.parseJson = parseJson;
class HarkError extends Error {
    name = "HarkError";
    constructor(code, message, details = {}) {
        super(`${message} (${code})`, details);
        this.code = code;
        this.status = details.status;
    }
}
exports.HarkError = HarkError;
class AuthError extends HarkError {
    name = "AuthError";
}
exports.AuthError = AuthError;
class NotFoundError extends HarkError {
    name = "NotFoundError";
}
exports.NotFoundError = NotFoundError;
class ConflictError extends HarkError {
    name = "ConflictError";
}
exports.ConflictError = ConflictError;
class InvalidError extends HarkError {
    name = "InvalidError";
}
exports.InvalidError = InvalidError;
class UnavailableError extends HarkError {
    name = "UnavailableError";
}
exports.UnavailableError = UnavailableError;
class TimeoutError extends HarkError {
    name = "TimeoutError";
}
exports.TimeoutError = TimeoutError;
function errorOfResponse(status, text, server, hasReachedHark) {
    const error = parseJson(text)?.error;
    if (error?.code) {
        const ErrorClass = classOf(status);
        return new ErrorClass(error.code, error.message, { status });
    }
    const isNodeAbsent = hasReachedHark && (status < 400 || status === 404);
    const ErrorClass = isNodeAbsent ? UnavailableError : classOf(status);
    const foreign = `${server} responded with status ${status}, but not as Hark does: ${JSON.stringify(text.slice(0, 200))}`;
    return new ErrorClass("invalid_response", foreign, { status });
}
function parseJson(text) {
    try {
        return JSON.parse(text);
    }
    catch {
        return undefined;
    }
}
function classOf(status) {
    if (status === 401 || status === 403)
        return AuthError;
    if (status === 404)
        return NotFoundError;
    if (status === 409 || status === 412)
        return ConflictError;
    const isTransient = status >= 500 || status === 408 || status === 429;
    return isTransient ? UnavailableError : InvalidError;
}
const hasCode = (error, ...codes) => error instanceof HarkError && codes.includes(error.code);
exports.hasCode = hasCode;
const clientClosed = () => new InvalidError("client_closed", "the client is closed; create another");
exports.clientClosed = clientClosed;
