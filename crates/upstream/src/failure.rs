//! Why a request to the upstream cluster failed.

use anabranch_client::ErrorKind;
use anabranch_client::router::FailedCall;
use anabranch_wire::ErrorCode;

/// Why a request has no usable response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The request did not leave.
    #[error(transparent)]
    NotSent(anabranch_client::Error),
    /// The request left, and may have taken effect.
    #[error(transparent)]
    Unanswered(anabranch_client::Error),
    /// Kafka responded with this error.
    #[error("Kafka responded with {0:?}: {meaning}{advice}", meaning = .0.meaning(), advice = advice(*.0))]
    Rejected(ErrorCode),
}

fn advice(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::InvalidTimestamp => {
            "; compare this machine's clock with Kafka's, as `anabranch doctor` does"
        }
        _ => "",
    }
}

impl Failure {
    /// Turns an error code of a response into a result.
    ///
    /// # Errors
    /// [`Self::Rejected`], unless the code is 0.
    pub fn check(code: i16) -> Result<(), Self> {
        match code {
            0 => Ok(()),
            code => Err(Self::Rejected(error_code(code))),
        }
    }

    /// Returns Kafka's error, or `otherwise` if it sent none.
    pub fn code_or(&self, otherwise: ErrorCode) -> ErrorCode {
        match self {
            Self::Rejected(code) => *code,
            Self::NotSent(_) | Self::Unanswered(_) => otherwise,
        }
    }

    /// Returns whether another attempt can succeed without an operator.
    pub fn is_transient(&self) -> bool {
        use ErrorCode::{
            InconsistentTopicId, KafkaStorageError, NotEnoughReplicas, NotEnoughReplicasAfterAppend,
            RebalanceInProgress, ReplicaNotAvailable, RequestTimedOut, UnknownTopicId,
            UnknownTopicOrPartition,
        };
        match self {
            Self::NotSent(error) | Self::Unanswered(error) => error.kind.is_transient(),
            Self::Rejected(
                InconsistentTopicId
                | KafkaStorageError
                | ReplicaNotAvailable
                | NotEnoughReplicas
                | NotEnoughReplicasAfterAppend
                | RebalanceInProgress
                | RequestTimedOut
                | UnknownTopicId
                | UnknownTopicOrPartition,
            ) => true,
            Self::Rejected(code) => anabranch_client::is_moved(code.code()),
        }
    }
}

impl From<FailedCall> for Failure {
    fn from(FailedCall { error, was_sent }: FailedCall) -> Self {
        match error.kind {
            ErrorKind::Rejected { code, .. } => Self::Rejected(match error_code(code) {
                ErrorCode::BrokerNotAvailable => ErrorCode::LeaderNotAvailable,
                code => code,
            }),
            _ if was_sent => Self::Unanswered(error),
            _ => Self::NotSent(error),
        }
    }
}

/// Returns the error with this number; UNKNOWN_SERVER_ERROR if it is newer than this program.
pub fn error_code(code: i16) -> ErrorCode {
    ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError)
}
